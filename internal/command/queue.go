package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

func holdCommand(t *terminal) *command {
	return t.wish("hold", "Hold a pending gang",
		"Prevents a pending gang from starting until \"gangd release\". The gang keeps its\n"+
			"queue position. ID may be a prefix. For a running gang, use \"gangd pause\".", "is held", (*client.Client).Hold, (*client.Client).HoldArray)
}

const released = "is released"

func isHeld(g client.Gang) bool { return g.Wait != nil && g.Wait.Code == client.WaitHeld }

func releaseCommand(t *terminal) *command {
	var force bool
	release := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
		if force {
			return c.ForceRelease(ctx, id)
		}
		return c.Release(ctx, id)
	}
	releaseArray := func(c *client.Client, ctx context.Context, id string) (client.Array, error) {
		if force {
			return forceReleaseArray(ctx, c, id)
		}
		return c.ReleaseArray(ctx, id)
	}
	cmd := t.wish("release", "Release a held gang",
		"Allows a held or paused gang to start, or withdraws a pause that is waiting for its\n"+
			"save. ID may be a prefix.", released, release, releaseArray)
	cmd.flags.BoolVar(&force, "force", false, "Also stop waiting for a lost node, in a tier with lost_writer_wait. Power that node off first, or it can overwrite newer files.")
	return cmd
}

// forceReleaseArray releases an array, and then forces the release of each element that waits to restart.
func forceReleaseArray(ctx context.Context, c *client.Client, id string) (client.Array, error) {
	array, err := c.ReleaseArray(ctx, id)
	if err != nil {
		return client.Array{}, err
	}
	for _, element := range array.Gangs {
		if element.State != client.Queued || element.Attempt == 0 {
			continue
		}
		if _, err := c.ForceRelease(ctx, element.ID); err != nil {
			return client.Array{}, err
		}
	}
	return c.Array(ctx, id)
}

// queueChange is a client method that changes a pending gang.
type queueChange func(c *client.Client, ctx context.Context, id string) (client.Gang, error)

// wish makes a command that asks for one thing of a gang that waits.
func (t *terminal) wish(name, synopsis, text, done string, change queueChange, changeAll arrayChange) *command {
	flags := newFlags(name)
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	return &command{
		name: name, arguments: " ID", flags: flags, synopsis: synopsis, text: text,
		check: exactArgs(1, name+" takes one ID"),
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			if code, handled := t.changeArray(ctx, c, args[0], changeAll, done, *asJSON); handled {
				return code
			}
			return t.ask(ctx, c, args[0], change, done, *asJSON)
		}),
	}
}

// ask asks for something of a gang, and tells that it is done.
func (t *terminal) ask(ctx context.Context, c *client.Client, prefix string, change queueChange, done string, asJSON bool) int {
	var g client.Gang
	id, err := resolve(ctx, c, prefix)
	if err == nil {
		g, err = change(c, ctx, id)
	}
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(g)
	}
	switch {
	case done == released && isHeld(g):
		done = "still waits: " + g.Reason
	case done == released && g.State.Terminal():
		done = "has already ended: " + string(g.State)
	case g.Position > 0:
		done += fmt.Sprintf(", #%d in the queue", g.Position)
	}
	fmt.Fprintf(t.out, "%s %s\n", g.ID, done)
	return exitOK
}

func reorderCommand(t *terminal) *command {
	flags := newFlags("reorder")
	before := flags.String("before", "", "Move the gang ahead of the gang with this `ID`.")
	first := flags.Bool("first", false, "Move the gang to the front of its tenant and tier.")
	last := flags.Bool("last", false, "Move the gang to the back of its tenant and tier.")
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	return &command{
		name: "reorder", arguments: " ID", flags: flags,
		synopsis: "Move a pending gang within its tenant and tier",
		text: "Changes the order of the pending gangs of one tenant and tier. The queue positions\n" +
			"of other tenants do not change. IDs may be prefixes.",
		check: func(args []string) error {
			if chosen := btoi(*before != "") + btoi(*first) + btoi(*last); len(args) != 1 || chosen != 1 {
				return errors.New("reorder takes one ID and exactly one of -before, -first and -last")
			}
			return nil
		},
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			want := client.Reorder{To: client.ToFirst}
			if *last {
				want.To = client.ToLast
			}
			if *before != "" {
				found, err := t.lookup(ctx, c, *before, toShow) // that gang is not changed
				if err != nil {
					return t.fail(ctx, err)
				}
				other, err := found.gang()
				if err != nil {
					return t.fail(ctx, err)
				}
				want = client.Reorder{Before: other}
			}
			move := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
				return c.Reorder(ctx, id, want)
			}
			return t.ask(ctx, c, args[0], move, "was moved", *asJSON)
		}),
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

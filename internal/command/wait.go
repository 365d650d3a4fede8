package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/timespan"
)

// exitTimeout is the code that timeout(1) uses.
const exitTimeout = 124

func waitCommand(t *terminal) *command {
	flags := newFlags("wait")
	filter := t.filterFlags(flags)
	asJSON := flags.Bool("json", false, "Print the final status of the gangs as JSON.")
	all := flags.Bool("all", false, "Wait for every active gang that the token can see.")
	timeout := new(time.Duration)
	timespan.Var(flags, timeout, "timeout", 0, "Give up after this `DURATION`. The gangs keep running.")
	return &command{
		name: "wait", arguments: " [ID...]", flags: flags, showsOnly: true,
		synopsis: "Wait for gangs to finish",
		text: "Waits for the given gangs, or for those that match all filters when it starts.\n" +
			"Filters also match finished gangs, unless you add -state active or -since.\n\n" +
			"Exits with 0 if all succeed; 1 if any fails or is cancelled, or if filters without\n" +
			"-state match nothing; and 124 after -timeout.",
		check: func(args []string) error { return checkTargets(args, *filter, *all) },
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			if *timeout < 0 {
				return t.misuse("-timeout must not be negative")
			} else if *timeout > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, *timeout)
				defer cancel()
			}
			if *all {
				filter.State = cmp.Or(filter.State, client.AnyActive)
			}
			code := t.waitFor(ctx, c, args, *filter, *asJSON)
			if code == exitInterrupted && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				fmt.Fprintf(t.err, "Error: timed out after %s; nothing was cancelled\n", *timeout)
				return exitTimeout
			}
			return code
		}),
	}
}

// waitFor follows one gang at a time, so that any number of them needs one connection.
func (t *terminal) waitFor(ctx context.Context, c *client.Client, prefixes []string, filter client.GangFilter, asJSON bool) int {
	selected, err := t.selectTargets(ctx, c, prefixes, filter, toShow)
	if err != nil {
		return t.failQuery(ctx, err)
	}
	gangs, videos := selected.Gangs.Gangs, selected.Videos
	if len(gangs)+len(videos) == 0 && filter.State == "" {
		return t.fail(ctx, errors.New("no gang matches the filters"))
	}
	code := exitOK
	for i, g := range gangs {
		if !g.State.Terminal() {
			if g, err = c.Wait(ctx, g.ID); err != nil {
				return t.fail(ctx, err)
			}
		}
		if gangs[i] = g; g.State != client.Succeeded {
			code = exitRefused
		}
		if !asJSON {
			fmt.Fprintln(t.out, outcomeLine(g))
		}
	}
	// A video can still fail after its gang has succeeded.
	for i, v := range videos {
		if !v.Status.Terminal() {
			if v, err = c.WaitVideo(ctx, v.ID); err != nil {
				return t.fail(ctx, err)
			}
		}
		if videos[i] = v; v.Status != client.VideoCompleted {
			code = exitRefused
		}
		if !asJSON {
			t.printVideoLine(v)
		}
	}
	if asJSON {
		return max(code, t.printJSON(selected))
	}
	return code
}

func outcomeLine(g client.Gang) string {
	if g.State == client.Succeeded || g.Why == "" || g.Why == string(g.State) {
		return fmt.Sprintf("%s %s", g.ID, g.State)
	}
	return fmt.Sprintf("%s %s: %s", g.ID, g.State, clean(g.Why))
}

package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/timespan"
)

// exitTimeout is the code that timeout(1) uses.
const exitTimeout = 124

// WaitCommand implements "gangd wait".
type WaitCommand struct {
	filter  client.GangFilter
	asJSON  bool
	all     bool
	timeout time.Duration
}

// Describe returns the command's name and help text.
func (*WaitCommand) Describe() Description {
	return Description{
		Name:      "wait",
		Arguments: " [ID...]",
		ShowsOnly: true,
		Synopsis:  "Wait for gangs to finish",
		Text: "Waits for the given gangs, or for those that match all filters when it starts.\n" +
			"Filters also match finished gangs, unless you add -state active or -since.\n\n" +
			"Exits with 0 if all succeed; 1 if any fails or is cancelled, or if filters without\n" +
			"-state match nothing; and 124 after -timeout.",
	}
}

// Flags declares the command's options.
func (cmd *WaitCommand) Flags(t *terminal, flags *flag.FlagSet) {
	t.filterFlags(flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status of the gangs as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Wait for every active gang that the token can see.")
	timespan.Var(flags, &cmd.timeout, "timeout", 0, "Give up after this `DURATION`. The gangs keep running.")
}

// Check validates the options and arguments.
func (cmd *WaitCommand) Check(args []string) error {
	return checkTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *WaitCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	if cmd.timeout < 0 {
		return t.misuse("-timeout must not be negative")
	} else if cmd.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmd.timeout)
		defer cancel()
	}
	if cmd.all {
		cmd.filter.State = cmp.Or(cmd.filter.State, client.AnyActive)
	}
	code := t.waitFor(ctx, c, args, cmd.filter, cmd.asJSON)
	if code == exitInterrupted && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		fmt.Fprintf(t.err, "Error: timed out after %s; nothing was cancelled\n", cmd.timeout)
		return exitTimeout
	}
	return code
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

package inspect

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/timespan"
)

// WaitCommand implements "gangd wait".
type WaitCommand struct {
	filter  client.GangFilter
	asJSON  bool
	all     bool
	timeout time.Duration
}

// Describe returns the command's name and help text.
func (*WaitCommand) Describe() cmdline.Description {
	return cmdline.Description{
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
func (cmd *WaitCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status of the gangs as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Wait for every active gang that the token can see.")
	timespan.Var(flags, &cmd.timeout, "timeout", 0, "Give up after this `DURATION`. The gangs keep running.")
}

// Check validates the options and arguments.
func (cmd *WaitCommand) Check(args []string) error {
	return gangflags.CheckTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *WaitCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if cmd.timeout < 0 {
		return cmdline.UsageError(t, "-timeout must not be negative")
	} else if cmd.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmd.timeout)
		defer cancel()
	}
	if cmd.all {
		cmd.filter.State = cmp.Or(cmd.filter.State, client.AnyActive)
	}
	code := waitFor(ctx, t, c, args, cmd.filter, cmd.asJSON)
	if code == exit.Interrupted && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		fmt.Fprintf(t.Err, "Error: timed out after %s; nothing was cancelled\n", cmd.timeout)
		return exit.Timeout
	}
	return code
}

// waitFor waits for the gangs one at a time, so that any number of them needs only one connection.
func waitFor(ctx context.Context, t *terminal.Terminal, c *client.Client, prefixes []string, filter client.GangFilter, asJSON bool) int {
	selected, err := lookup.Select(ctx, t, c, prefixes, filter, lookup.ToShow)
	if err != nil {
		return cmdline.FailQuery(ctx, t, err)
	}
	gangs := selected.Gangs.Gangs
	videos := selected.Videos
	if len(gangs)+len(videos) == 0 && filter.State == "" {
		return cmdline.Fail(ctx, t, errors.New("no gang matches the filters"))
	}
	code := exit.OK
	for i, g := range gangs {
		if !g.State.Terminal() {
			g, err = c.Wait(ctx, g.ID)
			if err != nil {
				return cmdline.Fail(ctx, t, err)
			}
		}
		gangs[i] = g
		if g.State != client.Succeeded {
			code = exit.Refused
		}
		if !asJSON {
			fmt.Fprintln(t.Out, view.OutcomeLine(g))
		}
	}
	// A video can still fail after its gang has succeeded.
	for i, v := range videos {
		if !v.Status.Terminal() {
			v, err = c.WaitVideo(ctx, v.ID)
			if err != nil {
				return cmdline.Fail(ctx, t, err)
			}
		}
		videos[i] = v
		if v.Status != client.VideoCompleted {
			code = exit.Refused
		}
		if !asJSON {
			view.PrintVideoLine(t, v)
		}
	}
	if asJSON {
		return max(code, t.PrintJSON(selected))
	}
	return code
}

package control

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/timespan"
)

// PauseCommand implements "gangd pause".
type PauseCommand struct {
	filter client.GangFilter
	asJSON bool
	all    bool
	stop   stopFlags
}

// Describe returns the command's name and help text.
func (*PauseCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "pause",
		Arguments: " [ID...]",
		Synopsis:  "Save and stop gangs until they are released",
		Text: "Asks running gangs to save, stops them once they have, and holds them until \"gangd\n" +
			"release\". Other gangs are held at once. Without IDs, pauses the active gangs that\n" +
			"match all filters.\n\n" +
			"Waits for the gangs to stop; interrupting it does not withdraw the request. Exits with\n" +
			"1 if a gang keeps running, fails or, without -force, stops without a last save.\n\n" +
			"A gang without a checkpoint block needs -force, and later starts over. A program that\n" +
			"handles no signal runs until its next own save. A pause survives a failover, spends no\n" +
			"retry and keeps the queue position. Only an operator can release an operator's pause.",
	}
}

// Flags declares the command's options.
func (cmd *PauseCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the status of the gangs as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Pause every active gang that the token can see.")
	cmd.stop.declare(flags)
}

// Check validates the options and arguments.
func (cmd *PauseCommand) Check(args []string) error {
	return gangflags.CheckTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *PauseCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	cmd.filter.State = cmp.Or(cmd.filter.State, client.AnyActive)
	selected, err := lookup.Select(ctx, t, c, args, cmd.filter, lookup.ToChange)
	if err != nil {
		return cmdline.FailQuery(ctx, t, err)
	}
	if selected.Total+len(selected.Videos) == 0 && !cmd.asJSON {
		printSelection(t, selected, c.User())
	}
	return saveAndStop(ctx, t, c, c.Pause, selected, cmd.stop, cmd.asJSON)
}

// stopFlags holds the options that pause and cancel -save share.
type stopFlags struct {
	detach, force bool
	timeout       time.Duration
}

func (f *stopFlags) declare(flags *flag.FlagSet) {
	flags.BoolVar(&f.detach, "detach", false, "Return once the request is accepted.")
	flags.BoolVar(&f.force, "force", false, "Request a save as a preemption does, and stop the gang even if it does not save.")
	timespan.Var(flags, &f.timeout, "timeout", 0, "Allow this `DURATION` for the save instead of one hour. After it, the gang keeps running unless -force is set.")
}

type stopMethod func(ctx context.Context, id string, r client.StopRequest) (client.Gang, error)

// saveAndStop sends all requests before it waits. Pending gangs come first, so that they do not start on the GPUs of the others.
func saveAndStop(ctx context.Context, t *terminal.Terminal, c *client.Client, stop stopMethod, selected lookup.Selection, f stopFlags, asJSON bool) (code int) {
	if f.timeout < 0 {
		return cmdline.UsageError(t, "-timeout must not be negative")
	}
	if len(selected.Videos) > 0 {
		return cmdline.Fail(ctx, t, errors.New("a video cannot be paused or saved on request"))
	}
	gangs := selected.Gangs.Gangs
	accepted := []client.Gang{}
	slices.SortStableFunc(gangs, func(a, b client.Gang) int { return btoi(a.State.Placed()) - btoi(b.State.Placed()) })
	for _, g := range gangs {
		g, err := stop(ctx, g.ID, client.StopRequest{Force: f.force, TimeoutMillis: f.timeout.Milliseconds()})
		switch refusal := client.ErrorCode(err); {
		case err == nil:
			accepted = append(accepted, g)
		case refusal == client.CodeEnded && len(gangs) > 1:
		case refusal == client.CodeRefused || refusal == client.CodeForbidden:
			code = cmdline.Fail(ctx, t, err)
		default:
			return cmdline.Fail(ctx, t, err)
		}
	}
	for i, g := range accepted {
		if !f.detach && g.PendingStop.Action != "" {
			var err error
			g, err = awaitStop(ctx, t, c, g.ID)
			if err != nil {
				return cmdline.Fail(ctx, t, err)
			}
			if g.State == client.Failed || !isPaused(g) && !g.State.Terminal() || g.StopError != "" && !f.force {
				code = exit.Refused
			}
		}
		accepted[i] = g
		if !asJSON {
			fmt.Fprintln(t.Out, stopLine(g))
		}
	}
	if asJSON {
		return max(code, t.PrintJSON(client.Gangs{Gangs: accepted, Total: len(accepted)}))
	}
	return code
}

// awaitStop follows a gang until it has no pending stop, and reports what delays that.
func awaitStop(ctx context.Context, t *terminal.Terminal, c *client.Client, id string) (client.Gang, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var outcome *client.Gang
	shown := ""
	last, err := c.Watch(ctx, id, func(u client.Update) {
		switch g := u.Gang; {
		case g == nil || outcome != nil:
		case g.PendingStop.Action == "":
			outcome = g
			cancel()
		case g.State == client.Running && stopLine(*g) != shown:
			shown = stopLine(*g)
			fmt.Fprintln(t.Err, shown)
		}
	})
	if outcome != nil {
		return *outcome, nil
	}
	return last, err
}

func isPaused(g client.Gang) bool { return g.Held && g.State == client.Queued }

func stopLine(g client.Gang) string {
	line := fmt.Sprintf("%s is %s", g.ID, g.State)
	problem := g.StopError
	switch {
	case g.State.Terminal():
		line = view.OutcomeLine(g)
	case isPaused(g):
		line = g.ID + " is paused"
	case g.PendingStop.Action == "":
		problem = cmp.Or(problem, "the request was withdrawn")
	case g.State == client.Running:
		line = line + ": " + g.Reason
		problem = view.CheckpointWarning(g)
	}
	if problem != "" {
		line += "; " + problem
	}
	return display.Clean(line)
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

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
	"github.com/gangd/gangd/internal/command/internal/fetch"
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
	output  string
	stdin   bool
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
			"-state match nothing; and 124 after -timeout.\n\n" +
			"With -stdin, a program writes full gang IDs at any time, one on each line. As each gang\n" +
			"ends, it reads a line of JSON with \"id\", and either \"error\" or \"gang\" and any \"warnings\".\n" +
			"The command exits as soon as its input ends.",
	}
}

// Flags declares the command's options.
func (cmd *WaitCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status of the gangs as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Wait for every active gang that the token can see.")
	flags.BoolVar(&cmd.stdin, "stdin", false, "Read IDs from standard input, and print each gang as JSON when it ends.")
	flags.StringVar(&cmd.output, "o", "", "After a success, download the results of one gang or array to `DIRECTORY`, as\n\"gangd run -o\" does.")
	timespan.Var(flags, &cmd.timeout, "timeout", 0, "Give up after this `DURATION`. The gangs keep running.")
}

// Check validates the options and arguments.
func (cmd *WaitCommand) Check(args []string) error {
	switch {
	case cmd.stdin && (len(args) > 0 || *cmd != WaitCommand{stdin: true}):
		return errors.New("-stdin cannot be combined with IDs or other options")
	case cmd.stdin:
		return nil
	case cmd.output != "" && len(args) != 1:
		return errors.New("-o needs the ID of one gang or array")
	}
	return gangflags.CheckTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *WaitCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if cmd.timeout < 0 {
		return cmdline.UsageError(t, "-timeout must not be negative")
	}
	if cmd.stdin {
		if err := newWaiter(t, c).serve(ctx); err != nil {
			return cmdline.Fail(ctx, t, err)
		}
		return exit.OK
	}
	if cmd.output != "" {
		if err := fetch.CheckDestination(cmd.output, true); err != nil {
			return cmdline.UsageError(t, "cannot write to %s: %v", cmd.output, err)
		}
	}
	waiting := ctx
	if cmd.timeout > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, cmd.timeout)
		defer cancel()
	}
	if cmd.all {
		cmd.filter.State = cmp.Or(cmd.filter.State, client.AnyActive)
	}
	ended, code := waitFor(waiting, t, c, args, cmd.filter, cmd.asJSON)
	if code == exit.Interrupted && errors.Is(waiting.Err(), context.DeadlineExceeded) {
		cmdline.PrintError(t, cmdline.ErrorReport{Code: client.CodeTimeout, Message: fmt.Sprintf("timed out after %s; nothing was cancelled", cmd.timeout)})
		return exit.Timeout
	}
	if cmd.output == "" || ended == nil {
		return code
	}
	return max(code, cmd.download(ctx, t, c, args[0], ended))
}

// download implements -o for the gangs that arg has selected, and returns the exit code.
func (cmd *WaitCommand) download(ctx context.Context, t *terminal.Terminal, c *client.Client, arg string, ended []client.Gang) int {
	if len(ended) == 0 {
		return cmdline.UsageError(t, "-o needs a gang or array; for a video, use gangd download")
	}
	if a := ended[0].Array; a != nil && len(ended) == 1 && (a.Size > 1 || arg == ended[0].ID) {
		ended[0].Array = nil // an element on its own needs no subdirectory
	}
	defer view.WarnOfSeparateCopies(t, ended...)
	if err := fetch.RunResults(ctx, t.OnStderr(), c, ended, cmd.output, false); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

// waitFor waits for the gangs one at a time, so that any number of them needs only one connection. It returns
// their final status, or nil after an error, and the exit code.
func waitFor(ctx context.Context, t *terminal.Terminal, c *client.Client, prefixes []string, filter client.GangFilter, asJSON bool) ([]client.Gang, int) {
	selected, err := lookup.Select(ctx, t, c, prefixes, filter, lookup.ToShow)
	if err != nil {
		return nil, cmdline.FailQuery(ctx, t, err)
	}
	gangs := selected.Gangs.Gangs
	videos := selected.Videos
	if len(gangs)+len(videos) == 0 && filter.State == "" {
		return nil, cmdline.Fail(ctx, t, errors.New("no gang matches the filters"))
	}
	code := exit.OK
	for i, g := range gangs {
		if !g.State.Terminal() {
			g, err = c.Wait(ctx, g.ID)
			if err != nil {
				return nil, cmdline.Fail(ctx, t, err)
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
				return nil, cmdline.Fail(ctx, t, err)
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
		return gangs, max(code, t.PrintJSON(selected))
	}
	return gangs, code
}

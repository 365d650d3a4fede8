package run

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/signal"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/follow"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/runfile"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// RerunCommand implements "gangd rerun".
type RerunCommand struct {
	request              client.RerunRequest
	detach, asJSON, logs bool
	output               string
	// secretNames are the arguments of -secret-env.
	secretNames cmdline.StringList
	// words follow "--".
	words []string
}

// Describe returns the command's name and help text.
func (cmd *RerunCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "rerun",
		Arguments: " ID [-- ARG...]",
		Tail:      &cmd.words,
		Synopsis:  "Submit a finished gang again",
		Text: "Submits a new gang with the specification, uploaded code and model version of a finished\n" +
			"one, and follows it. Current policy applies. ID may be a name, a prefix or an array element.\n\n" +
			"Options or NAME=VALUE words after -- change those of the program, and its other\n" +
			"arguments stay. A program after -- starts a whole new command.\n\n" +
			"    gangd rerun -o results train -- --lr 1e-3\n" +
			"    gangd rerun train -- python evaluate.py\n\n" +
			"With -o, the command behaves like gangd run: it streams the program's output,\n" +
			"exits with the program's exit code, and cancels the gang on Ctrl-C or SIGTERM.\n" +
			"Otherwise it follows the gang as submit does, with the same exit codes.",
	}
}

// Flags declares the command's options.
func (cmd *RerunCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Update(flags, &cmd.request.UpdateRequest)
	flags.BoolVar(&cmd.request.Resume, "resume", false, "Start from the finished gang's newest checkpoint.")
	flags.Var(&cmd.secretNames, "secret-env", "Copy your variable `NAME` as the value of one of the gang's secrets. May be repeated.")
	flags.Var(&cmd.secretNames, "secret", "The same as -secret-env `NAME`.")
	flags.BoolVar(&cmd.detach, "detach", false, "Print the new gang's ID and exit as soon as it is accepted.")
	flags.BoolVar(&cmd.logs, "logs", false, "Stream the program's output, also without -o.")
	flags.StringVar(&cmd.output, "o", "", "After a success, download the output to `DIRECTORY`, as gangd run does.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status as JSON. With -detach, print the initial status.")
}

// Check validates the options and arguments.
func (cmd *RerunCommand) Check(args []string) error {
	switch {
	case len(args) != 1:
		return errors.New("rerun takes one ID; put the program's arguments after --")
	case cmd.detach && cmd.output != "":
		return errors.New("-o cannot be used with -detach; use gangd download afterwards")
	case cmd.detach && cmd.logs:
		return errors.New("-logs cannot be used with -detach")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *RerunCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if err := cmd.readSecrets(t); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	if cmd.output != "" {
		if err := fetch.CheckDestination(cmd.output, true); err != nil {
			fmt.Fprintf(t.Err, "Error: cannot write to %s: %v\n", cmd.output, err)
			return exit.Usage
		}
	}
	original, err := cmd.findOriginal(ctx, t, c, args[0])
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if err := cmd.changeCommand(original, cmd.words); err != nil {
		fmt.Fprintln(t.Err, "Error:", err)
		return exit.Usage
	}
	rerun := func(ctx context.Context, c *client.Client) (client.Gangs, error) {
		accepted, err := c.Rerun(ctx, original.ID, cmd.request)
		if err == nil && len(cmd.words) > 0 {
			showCommand(t, original.ID, accepted.Gangs[0])
		}
		return accepted, err
	}
	if cmd.output != "" {
		return cmd.runAttached(ctx, t, c, rerun)
	}
	accepted, err := imageimport.Submit(t, c, func(c *client.Client) (client.Gangs, error) { return rerun(ctx, c) })
	switch {
	case err != nil:
		return cmdline.Fail(ctx, t, err)
	case cmd.detach:
		return view.PrintIDs(t, accepted, cmd.asJSON)
	}
	return cmd.followProgress(ctx, t, c, accepted.Gangs)
}

// readSecrets copies the secrets from the environment. Its error quotes no name, which may be a value by mistake.
func (cmd *RerunCommand) readSecrets(t *terminal.Terminal) error {
	cmd.request.SecretEnv = make(map[string]string)
	for _, name := range cmd.secretNames {
		cmd.request.SecretEnv[name] = t.Getenv(name)
		if cmd.request.SecretEnv[name] == "" {
			return errors.New("-secret-env takes the name of an environment variable that is set")
		}
	}
	return nil
}

// findOriginal returns the gang to run again, with its specification. For -resume, it waits for the gang's last save.
func (cmd *RerunCommand) findOriginal(ctx context.Context, t *terminal.Terminal, c *client.Client, name string) (client.Gang, error) {
	found, err := lookup.Find(ctx, t, c, name, lookup.ToChange)
	if err != nil {
		return client.Gang{}, err
	}
	gangs, err := lookup.GangsOf(ctx, c, found)
	if err != nil {
		return client.Gang{}, err
	}
	g := gangs[0]
	if len(gangs) > 1 {
		return g, fmt.Errorf("%s is an array: name one of its elements, such as %s, or submit it again", view.GroupID(g), g.ID)
	}
	if g.Spec == nil { // an array lists its elements without it
		g, err = c.Gang(ctx, g.ID)
	}
	if err == nil && cmd.request.Resume && g.State.Terminal() && g.UploadingCheckpoint != nil {
		err = fetch.AwaitLastSave(ctx, t, c, g.ID)
	}
	return g, err
}

// changeCommand applies the words after "--" to the request.
func (cmd *RerunCommand) changeCommand(original client.Gang, words []string) error {
	if len(words) == 0 {
		return nil
	}
	old := cmp.Or(cmp.Or(original.Spec, new(client.Spec)).Overrides, new(client.Overrides))
	if isSetting(words[0]) || isPositional(words[0], old.Command) {
		args, err := changeSettings(old.Command, old.Args, words)
		if !isSetting(words[0]) {
			err = fmt.Errorf("%s is neither a program nor an option, so it is unclear what it replaces", words[0])
		}
		if err != nil {
			whole := cmp.Or(view.CommandText(old.Command, old.Args), "ARG...")
			if old.Command == "" {
				whole = "COMMAND " + whole
			}
			return fmt.Errorf("%w.\nEdit the whole command instead: gangd rerun %s -- %s", err, original.ID, whole)
		}
		cmd.request.Args = args
		return nil
	}
	cmd.request.Command = words[0]
	cmd.request.Args = words[1:]
	return program.CheckWords(words)
}

// showCommand prints the command of an accepted rerun, in which the agent has hidden any secrets.
func showCommand(t *terminal.Terminal, originalID string, g client.Gang) {
	fmt.Fprintf(t.Err, "==> rerun of %s: %s\n", originalID, view.CommandText(g.Command, g.Args))
}

// runAttached submits and follows the gang as "gangd run" does.
func (cmd *RerunCommand) runAttached(ctx context.Context, t *terminal.Terminal, c *client.Client, rerun submission) int {
	run := &Command{options: new(runfile.Options), output: cmd.output, program: t, status: t.OnStderr()}
	if cmd.asJSON {
		run.program = run.status
	}
	signal.Ignore(syscall.SIGPIPE) // a closed pipe must not kill the command before it has reported on its gang
	accepted, err := run.submit(ctx, c, rerun)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return run.cancelOnInterrupt(ctx, c, accepted.Gangs[0], func() int {
		code := run.follow(ctx, c, accepted.Gangs)
		if !cmd.asJSON || ctx.Err() != nil {
			return code
		}
		g, err := c.Gang(ctx, accepted.Gangs[0].ID)
		if err != nil {
			return max(code, cmdline.Fail(ctx, t, err))
		}
		return max(code, t.PrintJSON(client.Gangs{Gangs: []client.Gang{g}, Total: 1}))
	})
}

// followProgress follows the gang as "gangd submit" does.
func (cmd *RerunCommand) followProgress(ctx context.Context, t *terminal.Terminal, c *client.Client, accepted []client.Gang) int {
	f := follow.New(t, c, accepted, cmd.asJSON)
	if cmd.logs {
		f.SelectLogs(accepted)
	}
	ended, err := f.Run(ctx)
	if err != nil {
		f.PrintStillRunning()
		return cmdline.Fail(ctx, t, err)
	}
	defer view.WarnOfSeparateCopies(t, ended...)
	if cmd.asJSON {
		t.PrintJSON(client.Gangs{Gangs: ended, Total: len(ended)})
	}
	if ended[0].State == client.Succeeded {
		return f.ExitCode(ctx, exit.OK)
	}
	if !cmd.asJSON {
		logstream.ShowTraceback(ctx, t, c, ended[0], f.FormatFailure)
	}
	return exit.Refused
}

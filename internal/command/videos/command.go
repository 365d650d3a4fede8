package videos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// Command is "gangd video".
type Command struct {
	options     requestOptions
	promptsFile string
	output      string
	asJSON      bool
	cancel      bool
}

// Describe implements cmdline.APICommand.
func (cmd *Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name: "video", Arguments: " PROMPT | -f FILE", Synopsis: "Render videos from prompts, and download them", Verbatim: true,
		Text: `Renders a video for PROMPT, or for each line of FILE, through the video API. It waits
for the tenant's rate limits, and exits with 1 if any video was not saved.

  gangd video -o boat.mp4 "a white boat at sunset"
  gangd video -model clip@b184 -seed 7 -f prompts.txt -o candidate

In a directory, each video is named after its prompt, so two batches of the same prompts
have the same file names. A different file under such a name is renamed, and kept.

After Ctrl-C, the videos that were submitted go on rendering, and are charged. Run the
same command again to continue: it pays only for the videos that are new or have failed.
Other options, or another -o, give new videos. A hidden file in or beside the output
records what was submitted.`,
	}
}

// Flags implements cmdline.APICommand.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.options.declare(flags)
	cmdline.SingleValueVar(flags, &cmd.promptsFile, "f", "Read the prompts from `FILE`, or from standard input for -. Each line that is not blank\nis a prompt.")
	cmdline.SingleValueVar(flags, &cmd.output, "o", "Save to `PATH`. It is a directory with -f, or if it is one already or ends with a slash.\nDefault: the current directory.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print each prompt's file and video as JSON, and the progress to standard error.")
	flags.BoolVar(&cmd.cancel, "cancel", false, "Cancel the unfinished videos that were submitted for -o, and render nothing.")
}

// Check implements cmdline.Checker.
func (cmd *Command) Check(args []string) error {
	switch {
	case cmd.output == "-":
		return errors.New("-o needs a path, because a video cannot be written to standard output")
	case cmd.cancel:
		return nil
	case len(args) > 1:
		return fmt.Errorf("expected one prompt, but got %d arguments: put the prompt in quotes", len(args))
	case len(args) == 1 && cmd.promptsFile != "":
		return errors.New("give either a prompt or -f, but not both")
	case len(args) == 0 && cmd.promptsFile == "":
		return errors.New("give a prompt, or a file of prompts with -f")
	case len(args) == 1 && isFileName(args[0]):
		return fmt.Errorf("%s is a file: to render its prompts, use -f %[1]s", args[0])
	}
	return nil
}

// isFileName reports whether an argument has an extension, and names a file.
func isFileName(arg string) bool {
	info, err := os.Stat(arg)
	return err == nil && info.Mode().IsRegular() && filepath.Ext(arg) != ""
}

// Run implements cmdline.APICommand.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	out, err := newOutput(cmd.output, cmd.promptsFile != "")
	if err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	if cmd.cancel {
		return cancelUnfinished(ctx, t, c, out, cmd.asJSON)
	}
	prompts, err := cmd.readPrompts(ctx, t, args)
	if ctx.Err() != nil {
		return exit.Interrupted
	}
	if err != nil {
		return cmdline.FailInput(t, err)
	}
	request, err := cmd.options.request()
	if err != nil {
		return cmdline.FailInput(t, err)
	}
	return cmd.render(ctx, t, &batch{client: c, output: out, request: request}, prompts)
}

func (cmd *Command) readPrompts(ctx context.Context, t *terminal.Terminal, args []string) ([]prompt, error) {
	if cmd.promptsFile == "" {
		return promptOfArgument(args[0])
	}
	return readPromptsFile(ctx, t, cmd.promptsFile)
}

// render runs a batch, prints its outcome, and returns the exit code.
func (cmd *Command) render(ctx context.Context, t *terminal.Terminal, b *batch, prompts []prompt) int {
	// Videos of an earlier run are paid for, so they are collected even if the options are no longer valid.
	b.checkOptions(ctx)
	if b.optionsErr != nil && !b.output.hasJournal() {
		return cmdline.Fail(ctx, t, b.optionsErr)
	}
	var err error
	b.journal, err = openJournal(b.output)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	defer b.journal.close()

	// The files and videos of another cluster or tenant do not count, so the account is a part of each job's digest.
	usage, err := b.client.Usage(ctx, "")
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	b.jobs = newJobs(prompts, usage.Account, b.request, b.output)

	progress := t
	if cmd.asJSON {
		progress = t.OnStderr()
	}
	b.report = newReporter(progress, b.jobs)
	err = b.run(ctx)
	counts := b.report.finish()
	if cmd.asJSON && t.PrintJSON(resultsOf(b.jobs)) != exit.OK {
		return exit.Refused
	}
	if counts.saved == len(b.jobs) {
		if counts.kept > 0 {
			fmt.Fprintf(progress.Out, "Kept %s of an earlier run. To render anew, use another -o, or delete %s\n", display.Count(counts.kept, "video"), b.output.journalPath())
		}
		return exit.OK
	}
	code := exit.Refused
	if err != nil || ctx.Err() != nil {
		code = cmdline.Fail(ctx, t, err)
	}
	if counts.submitted > 0 {
		fmt.Fprintln(t.Err, "The submitted videos go on rendering. To cancel them, run:", display.ShellWords([]string{"gangd", "video", "-cancel", "-o", b.output.path}))
	}
	if counts.submitted > 0 || counts.saved > 0 || ctx.Err() != nil {
		fmt.Fprintln(t.Err, "To get the missing videos, run the same command again. No video is charged twice.")
	}
	return code
}

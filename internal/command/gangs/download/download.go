// Package download implements "gangd download". Package fetch does the transfers.
package download

import (
	"context"
	"errors"
	"flag"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// Command implements "gangd download".
type Command struct {
	checkpoint    bool
	project       bool
	acceptPartial bool
	attempt       int
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "download",
		Arguments: " ID PATH",
		Synopsis:  "Download the output, checkpoint or project of a gang",
		Text: "Writes the output of a gang that has ended to PATH. If the output is a directory,\n" +
			"PATH must be new, empty or an earlier download, which is moved to PATH.ID. It receives\n" +
			"the files of all members and attempts. Where these differ under one name, later members\n" +
			"get the suffix .member-N, and earlier attempts .attempt-N. If a file could not be\n" +
			"stored, the command exits with 1.\n" +
			"For an array, PATH is a directory with an entry for each index. ID may be the name\n" +
			"or a prefix of your own gang. The command prints the full ID.\n\n" +
			"The output of a failed or cancelled gang is partial. The command waits for the upload,\n" +
			"writes PATH, and exits with 1 unless you pass -partial or -attempt. In an array, such\n" +
			"an element is named INDEX.partial.\n\n" +
			"With -checkpoint, PATH receives the newest checkpoint directory of an active or finished\n" +
			"gang. After a success, that is the directory's final state.\n" +
			"PATH is written only when the checkpoint is complete and verified. Until then the\n" +
			"data is in PATH.gangd-partial or PATH/.gangd-partial, and repeating the command continues.\n\n" +
			"With -project, PATH receives the project and files as they were uploaded, in any state\n" +
			"of the gang.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.checkpoint, "checkpoint", false, "Download the newest checkpoint instead of the output.")
	flags.BoolVar(&cmd.project, "project", false, "Download the code that was uploaded for the gang instead of the output.")
	flags.BoolVar(&cmd.acceptPartial, "partial", false, "Exit with 0 also if the output is partial.")
	flags.IntVar(&cmd.attempt, "attempt", 0, "Download only what attempt `N` wrote, also of a gang that is still active.")
}

// Check validates the options and arguments.
func (cmd *Command) Check(args []string) error {
	if cmd.project && (cmd.checkpoint || cmd.acceptPartial || cmd.attempt != 0) {
		return errors.New("-project cannot be combined with -checkpoint, -partial or -attempt")
	}
	return cmdline.ExactArgs(args, 2, "download takes an ID and a path")
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if cmd.checkpoint && (cmd.acceptPartial || cmd.attempt != 0) {
		return cmdline.Fail(ctx, t, errors.New("-checkpoint cannot be combined with -partial or -attempt"))
	}
	d := &fetch.Downloader{Terminal: t, AcceptPartial: cmd.acceptPartial, Attempt: cmd.attempt}
	fetch := d.ByID
	if cmd.checkpoint {
		fetch = d.CheckpointByID
	} else if cmd.project {
		fetch = d.ProjectByID
	}
	if err := fetch(ctx, c, args[0], args[1]); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

package download

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"path"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/safetext"
)

// CatCommand implements "gangd cat".
type CatCommand struct {
	acceptPartial bool
}

// Describe returns the command's name and help text.
func (*CatCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "cat",
		Arguments: " ID PATH",
		Synopsis:  "Print one file of a gang's output",
		Text: "Prints a file of a gang that has succeeded, without downloading its other files. PATH is\n" +
			"relative to the directory that \"gangd run -o\" writes, so " + gang.CheckpointFolder + "/NAME is a file of the\n" +
			"final checkpoint. ID may be the name or a prefix of your own gang.",
	}
}

// Flags declares the command's options.
func (cmd *CatCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.acceptPartial, "partial", false, "Also accept a gang that failed or was cancelled, whose file may be cut short.")
}

// Check validates the options and arguments.
func (cmd *CatCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 2, "cat takes an ID and the path of a file in the output")
}

// Run executes the command, and returns its exit code.
func (cmd *CatCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	g, err := cmd.findGang(ctx, t, c, args[0])
	if err == nil {
		err = printFile(ctx, t, c, g, path.Clean(args[1]))
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

// findGang returns the gang that an argument selects, if its files may be read.
func (cmd *CatCommand) findGang(ctx context.Context, t *terminal.Terminal, c *client.Client, arg string) (client.Gang, error) {
	found, err := lookup.Find(ctx, t, c, arg, lookup.ToDownload)
	if err != nil {
		return client.Gang{}, err
	}
	if a := found.Array; a != nil && len(a.Gangs) > 1 {
		return client.Gang{}, cmdline.WithCode(client.CodeInvalidParameter, fmt.Errorf("%s is an array; use one of its elements, such as %s", a.ID, a.Gangs[0].ID))
	}
	id, err := found.GangID()
	if err != nil {
		return client.Gang{}, err
	}
	g, err := c.Gang(ctx, id)
	if err == nil && g.State == client.Finishing {
		g, err = c.Wait(ctx, id)
	}
	switch {
	case err != nil:
		return g, err
	case !g.State.Terminal():
		return g, cmdline.WithCode(client.CodeNotCompleted, fmt.Errorf("%s is %s and has no output yet", id, g.State))
	case g.State != client.Succeeded && !cmd.acceptPartial:
		return g, cmdline.WithCode(client.CodeNotCompleted, fmt.Errorf("%s did not succeed, so its files may be cut short; to read them anyway, use -partial", id))
	}
	return g, nil
}

// printFile copies a file to standard output. Its bytes are unchanged, unless they go to a terminal.
func printFile(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, name string) error {
	out := t.Out
	if !t.Live {
		out = safetext.Unwrap(t.Out)
	}
	err := fetch.OneFile(ctx, t, c, g, name, out)
	if errors.Is(err, fs.ErrNotExist) {
		return cmdline.WithCode(client.CodeNotFound, fmt.Errorf("%s has no output file %q", g.ID, name))
	}
	return err
}

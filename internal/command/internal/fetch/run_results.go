package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// RunResults implements "gangd run -o". Each element of an array gets a directory that is named after its index.
//
// A failed gang writes nothing to the directory. The exception is an interactive gang, because the exit code of a shell
// is only that of its last command. An earlier download is moved aside in any case.
func RunResults(ctx context.Context, t *terminal.Terminal, c *client.Client, ended []client.Gang, output string, interactive bool) error {
	if err := ClearEarlier(t, ended[0], output); err != nil {
		return err
	}
	var saved bool
	write := func(to target) (err error) {
		saved, err = writeResults(ctx, t, c, ended, to, interactive)
		return err
	}
	to := resultTarget(t, ended[0], output)
	var err error
	if ended[0].Array == nil && hasSingleFile(ended[0]) {
		err = write(to)
	} else {
		err = to.assemble(write)
	}
	switch {
	case err != nil && !errors.Is(err, errIncomplete):
		return fmt.Errorf("%w\nThe results are still stored. To fetch them: gangd download %s PATH", err, to.id)
	case saved:
		fmt.Fprintf(t.Err, "    saved     %s\n", output)
	case slices.ContainsFunc(ended, func(g client.Gang) bool { return g.State == client.Succeeded }):
		t.Warn("nothing was saved to %s, because the program left no files in its working, home, output or checkpoint directory", output)
	}
	return err
}

// writeResults writes the results of gangs that have ended, and reports whether they have any.
func writeResults(ctx context.Context, t *terminal.Terminal, c *client.Client, ended []client.Gang, whole target, interactive bool) (saved bool, _ error) {
	var incomplete error
	for _, g := range ended {
		dir := whole
		if g.Array != nil {
			dir = whole.part(strconv.Itoa(g.Array.Index))
		}
		var wrote bool
		var err error
		if g.State == client.Succeeded {
			wrote, err = downloadOutputAndCheckpoint(ctx, t, c, g, dir)
		} else if interactive {
			err = downloadOutput(ctx, t, c, g, 0, dir)
			wrote = err == nil
		}
		if errors.Is(err, errIncomplete) {
			incomplete = err
		} else if err != nil && !errors.Is(err, errNoOutput) {
			return saved, err
		}
		saved = saved || wrote
	}
	return saved, incomplete
}

// downloadOutputAndCheckpoint writes the output and the final checkpoint of a gang that has succeeded, and reports whether it has either.
func downloadOutputAndCheckpoint(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, dir target) (bool, error) {
	outputErr := downloadOutput(ctx, t, c, g, 0, dir)
	noOutput := errors.Is(outputErr, errNoOutput)
	failed := outputErr != nil && !noOutput && !errors.Is(outputErr, errIncomplete)
	if failed || !g.HasFinalCheckpoint(t.Now()) {
		return !noOutput, outputErr
	}
	return true, cmp.Or(addFinalCheckpoint(ctx, t, c, g, dir), outputErr)
}

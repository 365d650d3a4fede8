package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// RunResults implements "gangd run -o". Each element of an array gets a directory that is named after its index.
//
// A failed gang writes nothing to the directory, so that the same command can run again. The exception is an
// interactive gang, because the exit code of a shell is only that of its last command.
func RunResults(ctx context.Context, t *terminal.Terminal, c *client.Client, ended []client.Gang, output string, interactive bool) error {
	var saved, succeeded bool
	var incomplete error
	for _, g := range ended {
		dir := output
		if g.Array != nil {
			dir = filepath.Join(dir, strconv.Itoa(g.Array.Index))
		}
		var wrote bool
		var err error
		if g.State == client.Succeeded {
			succeeded = true
			wrote, err = downloadOutputAndCheckpoint(ctx, t, c, g, dir)
		} else if interactive {
			err = downloadOutput(ctx, t, c, g, 0, dir)
			wrote = err == nil
		}
		if errors.Is(err, errIncomplete) {
			incomplete = err
		} else if err != nil && !errors.Is(err, errNoOutput) {
			return fmt.Errorf("%w\nThe results are still stored. To fetch them: gangd download %s PATH", err, g.ID)
		}
		saved = saved || wrote
	}
	if saved {
		fmt.Fprintf(t.Err, "    saved     %s\n", output)
	} else if succeeded {
		t.Warn("%s was not created, because the program left no files in its working, home, output or checkpoint directory", output)
	}
	return incomplete
}

// downloadOutputAndCheckpoint writes the output and the final checkpoint of a gang that has succeeded, and reports whether it has either.
func downloadOutputAndCheckpoint(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, dir string) (bool, error) {
	outputErr := downloadOutput(ctx, t, c, g, 0, dir)
	noOutput := errors.Is(outputErr, errNoOutput)
	failed := outputErr != nil && !noOutput && !errors.Is(outputErr, errIncomplete)
	if failed || !g.HasFinalCheckpoint(t.Now()) {
		return !noOutput, outputErr
	}
	return true, cmp.Or(addFinalCheckpoint(ctx, t, c, g, dir), outputErr)
}

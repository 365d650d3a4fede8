package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
)

// checkpointFolder is where -o puts the final checkpoint, beside the output.
const checkpointFolder = "checkpoint"

// download implements -o. Each element of an array gets a directory that is named after its index.
//
// A failure leaves the directory alone, so that the same command can run again. The exit code of a
// shell is only that of its last command, so what was written in a terminal is downloaded regardless.
func (r *runner) download(ctx context.Context, c *client.Client, ended []client.Gang) error {
	var saved, succeeded bool
	for _, g := range ended {
		dir := r.output
		if g.Array != nil {
			dir = filepath.Join(dir, strconv.Itoa(g.Array.Index))
		}
		var wrote bool
		var err error
		if g.State == client.Succeeded {
			succeeded = true
			wrote, err = r.downloadResults(ctx, c, g, dir)
		} else if r.options.Terminal {
			err = r.status.downloadPartialOutput(ctx, c, g, dir)
			wrote = err == nil
		}
		if err != nil && !errors.Is(err, errNoPartialOutput) {
			return fmt.Errorf("%w\nThe results are still stored. To fetch them: gangd download %s PATH", err, g.ID)
		}
		saved = saved || wrote
	}
	if saved {
		fmt.Fprintf(r.status.err, "    saved     %s\n", r.output)
	} else if succeeded {
		r.warn("%s was not created, because the program left no files in its working, output or checkpoint directory", r.output)
	}
	return nil
}

// downloadResults writes the output and the final checkpoint of a gang that has succeeded, and reports whether it has either.
func (r *runner) downloadResults(ctx context.Context, c *client.Client, g client.Gang, dir string) (bool, error) {
	hasCheckpoint := g.HasFinalCheckpoint(r.status.now())
	if !hasOutput(g) && !hasCheckpoint {
		return false, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return false, err
	}
	if hasOutput(g) {
		if err := r.status.downloadOutput(ctx, c, g, dir); err != nil {
			return false, err
		}
	}
	if !hasCheckpoint {
		return true, nil
	}
	path := filepath.Join(dir, checkpointFolder)
	if _, err := os.Lstat(path); err == nil { // the output has that name too
		path += ".final"
	}
	_, err := r.status.downloadCheckpoint(ctx, c, g, path)
	return true, err
}

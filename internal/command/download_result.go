package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// hasOutput reports whether a gang that has succeeded left output, as opposed to only a final checkpoint or nothing.
func hasOutput(g client.Gang) bool {
	return g.Artifact != nil || len(g.Outputs) > 0 || g.MoreOutput && len(g.PartialAttempts) > 0
}

// downloadResult implements the option -o for a gang that has succeeded. It writes the gang's output to path, with
// its final checkpoint in a folder or, without output, in its place. It returns what it wrote, for a message: the path with any remark.
func (t *terminal) downloadResult(ctx context.Context, c *client.Client, g client.Gang, path string) (written string, err error) {
	err = t.downloadOutput(ctx, c, g, 0, path)
	switch {
	case (err == nil || errors.Is(err, errIncomplete)) && g.HasFinalCheckpoint(t.now()):
		return path + " (a directory, with the final checkpoint)", cmp.Or(t.addFinalCheckpoint(ctx, c, g, path), err)
	case !errors.Is(err, errNoOutput):
		return path + otherKind(path, g.Artifact), err
	case g.FinalCheckpoint == nil:
		return "", t.noOutputError(g, path)
	}
	_, err = t.downloadCheckpoint(ctx, c, g, path)
	return path + " (the final checkpoint)", err
}

// addFinalCheckpoint writes a gang's final checkpoint beside its output in dir.
func (t *terminal) addFinalCheckpoint(ctx context.Context, c *client.Client, g client.Gang, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	path := filepath.Join(dir, gang.CheckpointFolder)
	if _, err := os.Lstat(path); err == nil { // the output has that name too
		path += ".final"
	}
	_, err := t.downloadCheckpoint(ctx, c, g, path)
	return err
}

// noOutputError says that a gang has succeeded without output, and where its final checkpoint is.
func (t *terminal) noOutputError(g client.Gang, path string) error {
	problem := fmt.Sprintf("%s succeeded without output, so %s was not written", g.ID, path)
	if g.HasFinalCheckpoint(t.now()) {
		return fmt.Errorf("%s. It has a final checkpoint: gangd download -checkpoint %s %s", problem, g.ID, path)
	}
	if text := t.finalCheckpointText(g); text != "" {
		return fmt.Errorf("%s. Its final checkpoint %s", problem, text)
	}
	return errors.New(problem)
}

// finalCheckpointText says how to get a gang's final checkpoint, or why that is impossible. It is empty if there never was one.
func (t *terminal) finalCheckpointText(g client.Gang) string {
	const layout = "2006-01-02 15:04 UTC"
	f := g.FinalCheckpoint
	if f == nil {
		return ""
	}
	if f.Shared {
		return fmt.Sprintf("is in %s/checkpoint, below the template's checkpoint_dir", g.ID)
	}
	until := time.UnixMilli(f.RetainedUntil).UTC().Format(layout)
	if !g.HasFinalCheckpoint(t.now()) {
		return "expired at " + until
	}
	size := bytesText(f.Bytes)
	if f.RetainedUntil != 0 {
		size += ", until " + until
	}
	return fmt.Sprintf("is kept (%s): gangd download -checkpoint %s PATH", size, g.ID)
}

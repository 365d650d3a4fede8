package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// SubmitResult implements "gangd submit -o" for a gang that has succeeded. It writes the gang's output to path, and the
// final checkpoint to a subdirectory. Without output, it writes the checkpoint to path itself. It returns the path and
// a remark, for use in a message.
func SubmitResult(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, path string) (written string, err error) {
	to := resultTarget(t, g, path)
	if !g.HasFinalCheckpoint(t.Now()) || hasSingleFile(g) {
		err := downloadOutput(ctx, t, c, g, 0, to)
		if errors.Is(err, errNoOutput) {
			return "", noOutputError(t, g, path)
		}
		return path + typeMismatchNote(path, g.Artifact), err
	}
	written = path + " (a directory, with the final checkpoint)"
	err = to.assemble(func(whole target) error {
		err := downloadOutput(ctx, t, c, g, 0, whole)
		if err == nil || errors.Is(err, errIncomplete) {
			return cmp.Or(addFinalCheckpoint(ctx, t, c, g, whole), err)
		}
		return err
	})
	if errors.Is(err, errNoOutput) {
		written = path + " (the final checkpoint)"
		_, err = downloadCheckpoint(ctx, t, c, g, to)
	}
	return written, err
}

// addFinalCheckpoint writes a gang's final checkpoint beside its output in dir, which is being assembled.
func addFinalCheckpoint(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, dir target) error {
	to := dir.part(gang.CheckpointFolder)
	if _, err := os.Lstat(to.local()); err == nil { // the output has that name too
		to = dir.part(gang.CheckpointFolder + ".final")
	}
	_, err := downloadCheckpoint(ctx, t, c, g, to)
	return err
}

// noOutputError returns the error for a gang that has succeeded without output. The error says where the final
// checkpoint is.
func noOutputError(t *terminal.Terminal, g client.Gang, path string) error {
	problem := fmt.Sprintf("%s succeeded without output, so %s was not written", g.ID, path)
	if g.HasFinalCheckpoint(t.Now()) {
		return fmt.Errorf("%s. It has a final checkpoint: gangd download -checkpoint %s %s", problem, g.ID, path)
	}
	if text := view.FinalCheckpointText(t, g); text != "" {
		return fmt.Errorf("%s. Its final checkpoint %s", problem, text)
	}
	return errors.New(problem)
}

// typeMismatchNote returns a remark if an artifact is a directory, or if its type does not match the extension of path.
// Otherwise it returns "".
func typeMismatchNote(path string, a *client.Artifact) string {
	if a == nil || a.ContentType == gang.DirectoryType { // without an artifact, all files are from earlier attempts
		return " (a directory)"
	}
	named := filepath.Ext(path)
	actual := filepath.Ext(a.Key)
	if named == "" || actual == "" || strings.EqualFold(named, actual) || mime.TypeByExtension(named) == mime.TypeByExtension(actual) && mime.TypeByExtension(actual) != "" {
		return ""
	}
	return fmt.Sprintf(" (warning: the content is %s, which does not match the extension)", cmp.Or(a.ContentType, "a "+actual+" file"))
}

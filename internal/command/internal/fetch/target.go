package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// target is where a download, or a part of one, is written. A download with several parts, such as the elements of an
// array, is assembled in a staging directory, so that it takes the place of an earlier download as a whole.
type target struct {
	terminal *terminal.Terminal
	// id is the gang or array that is downloaded.
	id string
	// path is where the user finds the files in the end.
	path string
	// staged is where a part is written until then. It is empty for a whole download.
	staged string
}

// local returns the path to write to.
func (to target) local() string { return cmp.Or(to.staged, to.path) }

// part returns the target for an entry of a directory that is being assembled.
func (to target) part(name string) target {
	to.path = filepath.Join(to.path, name)
	to.staged = filepath.Join(to.staged, name)
	return to
}

// place moves a complete directory to the target.
func (to target) place(tree string) error {
	if to.staged != "" {
		return os.Rename(tree, to.staged)
	}
	aside, err := destination.Publish(tree, to.path, to.id)
	to.reportMove(aside)
	return err
}

func (to target) reportMove(aside string) {
	if aside != "" {
		fmt.Fprintf(to.terminal.Err, "    moved     the earlier %s to %s\n", filepath.Clean(to.path), aside)
	}
}

// writeFile calls fetch on a staging file, and moves the result to the target if fetch succeeds.
func (to target) writeFile(fetch func(io.Writer) error) error {
	f, err := os.OpenFile(destination.StagingName(filepath.Dir(to.local())), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("write artifact to %s: %w", to.path, err)
	}
	defer os.Remove(f.Name()) // already renamed on success
	defer f.Close()
	if err := fetch(f); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("write artifact to %s: %w", to.path, err)
	}
	aside, err := destination.PublishFile(f.Name(), to.local())
	to.reportMove(aside)
	if err != nil {
		return fmt.Errorf("write artifact: %w", err)
	}
	return nil
}

// writeDirectory calls fill on a staging directory, and moves the result to the target if fill succeeds.
func (to target) writeDirectory(fill func(*os.Root) error) error {
	staging, err := makeStaging(to.local())
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", to.path, err)
	}
	defer os.RemoveAll(staging) // already gone on success
	dir, err := os.OpenRoot(staging)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := fill(dir); err != nil {
		return err
	}
	if err := to.place(staging); err != nil {
		return fmt.Errorf("write output to %s: %w", to.path, err)
	}
	return nil
}

// assemble calls write with a target for the parts of a download, and then publishes them together. It does so even if
// write fails, because each part is complete by itself, and an unfinished checkpoint can be continued there.
func (to target) assemble(write func(whole target) error) error {
	staging, err := makeStaging(to.path)
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", to.path, err)
	}
	defer os.RemoveAll(staging)
	whole := to
	whole.staged = filepath.Join(staging, "tree")
	writeErr := write(whole)
	if parts, err := os.ReadDir(whole.staged); errors.Is(err, fs.ErrNotExist) || len(parts) == 0 && writeErr != nil {
		return writeErr // nothing was written, so an earlier download stays
	}
	if err := to.place(whole.staged); err != nil {
		return fmt.Errorf("write output to %s: %w", to.path, err)
	}
	return writeErr
}

func makeStaging(path string) (string, error) {
	dir, err := destination.StagingDir(path)
	if err != nil {
		return "", err
	}
	staging := destination.StagingName(dir)
	if err := os.Mkdir(staging, 0o755); err != nil {
		return "", fmt.Errorf("%s: %w", dir, errors.Unwrap(err)) // without the temporary name
	}
	return staging, nil
}

// CheckDestination creates the parents of path, and returns the errors of a download that can be known
// before the gang runs. An existing file is accepted, unless the output is a directory.
func CheckDestination(path string, directory bool) error {
	if info, err := os.Stat(path); err == nil && !info.IsDir() && !directory {
		path = destination.StagingName(filepath.Dir(path))
	}
	probe, err := makeStaging(path)
	if err != nil {
		return err
	}
	return os.Remove(probe)
}

// ClearEarlier moves the download of any other gang out of path, so that it does not pass for the result of g. A
// command with -o calls it once g has ended, in whatever state.
func ClearEarlier(t *terminal.Terminal, g client.Gang, path string) error {
	to := resultTarget(t, g, path)
	if earlier, isDownload := destination.ReadMarker(path); !isDownload || earlier.ID == to.id {
		return nil
	}
	return to.writeDirectory(func(*os.Root) error { return nil })
}

// resultTarget returns the target of -o for a gang, or for the array that it belongs to.
func resultTarget(t *terminal.Terminal, g client.Gang, path string) target {
	to := target{terminal: t, id: g.ID, path: path}
	if g.Array != nil {
		to.id = g.Array.ID
	}
	return to
}

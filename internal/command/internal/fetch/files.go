package fetch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/view"
)

func downloadVideo(ctx context.Context, c *client.Client, v client.Video, path string) error {
	if v.Status != client.VideoCompleted {
		return fmt.Errorf("%s has no file; its stage is %s", v.ID, view.VideoOutcome(v))
	}
	return writeAtomically(path, func(w io.Writer) error { return c.DownloadVideo(ctx, v.ID, client.VariantVideo, w) })
}

// stagingName returns an unused path in dir. Unlike os.CreateTemp, it leaves the mode to the caller and the umask.
func stagingName(dir string) string { return filepath.Join(dir, destination.StagingPrefix+rand.Text()) }

func writeAtomically(path string, fetch func(io.Writer) error) error {
	f, err := os.OpenFile(stagingName(filepath.Dir(path)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("write artifact to %s: %w", path, err)
	}
	defer os.Remove(f.Name()) // already renamed on success
	defer f.Close()
	if err := fetch(f); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("write artifact to %s: %w", path, err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return fmt.Errorf("write artifact: %w", err)
	}
	return nil
}

// writeDirectory calls fill on a staging directory, and moves the result to path if fill succeeds.
func writeDirectory(path string, fill func(*os.Root) error) error {
	staging, err := makeStaging(path)
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", path, err)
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
	if err := destination.Publish(staging, path); err != nil {
		return fmt.Errorf("write output to %s: %w", path, err)
	}
	return nil
}

func makeStaging(path string) (string, error) {
	dir, err := destination.StagingDir(path)
	if err != nil {
		return "", err
	}
	staging := stagingName(dir)
	if err := os.Mkdir(staging, 0o755); err != nil {
		return "", fmt.Errorf("%s: %w", dir, errors.Unwrap(err)) // without the temporary name
	}
	return staging, nil
}

// CheckDestination creates the parents of path, and returns the errors of a download that can be known
// before the gang runs. An existing file is replaced, unless the output is a directory.
func CheckDestination(path string, directory bool) error {
	if info, err := os.Stat(path); err == nil && !info.IsDir() && !directory {
		path = filepath.Join(filepath.Dir(path), destination.StagingPrefix+"probe")
	}
	probe, err := makeStaging(path)
	if err != nil {
		return err
	}
	return os.Remove(probe)
}

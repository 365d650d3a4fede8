package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
)

func downloadVideo(ctx context.Context, c *client.Client, v client.Video, path string) error {
	if v.Status != client.VideoCompleted {
		return fmt.Errorf("%s has no file; its stage is %s", v.ID, videoOutcome(v))
	}
	return writeAtomically(path, func(w io.Writer) error { return c.DownloadVideo(ctx, v.ID, client.VariantVideo, w) })
}

func writeAtomically(path string, fetch func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".gangd-*")
	if err != nil {
		return fmt.Errorf("write artifact to %s: %w", path, err)
	}
	defer os.Remove(f.Name()) // already renamed on success
	defer f.Close()
	if err := fetch(f); err != nil {
		return err
	}
	if err := errors.Join(f.Chmod(0o644), f.Close()); err != nil {
		return fmt.Errorf("write artifact to %s: %w", path, err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return fmt.Errorf("write artifact: %w", err)
	}
	return nil
}

// checkDestination returns the errors of a download to path that can be known before the gang runs.
// An existing file is replaced, unless the output is a directory.
func checkDestination(path string, directory bool) error {
	if entries, err := os.ReadDir(path); len(entries) > 0 || directory && errors.Is(err, syscall.ENOTDIR) {
		return errors.New("it exists and is not an empty directory; remove it, or choose another path")
	}
	parent := filepath.Join(path, "..")
	probe, err := os.MkdirTemp(parent, ".gangd-*")
	if err != nil {
		return fmt.Errorf("%s: %w", parent, errors.Unwrap(err)) // without the probe's name
	}
	return os.Remove(probe)
}

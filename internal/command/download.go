package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/gangd/client"
)

// download atomically writes a gang's artifact to path.
func download(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	if len(g.Outputs) > 0 {
		return downloadDirectory(ctx, c, g, path)
	}
	if g.Artifact == nil {
		return fmt.Errorf("%s succeeded but produced no artifact; %s was not written", g.ID, path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".gangd-*")
	if err != nil {
		return fmt.Errorf("write artifact to %s: %w", path, err)
	}
	defer os.Remove(f.Name()) // already renamed on success
	defer f.Close()
	if err := c.DownloadArtifact(ctx, g, f); err != nil {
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

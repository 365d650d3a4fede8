package lane

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/link"
)

// unflushedDir returns the directory that has an empty file for each lane whose writes to a file server may still be
// in the page cache. The path includes the boot ID, because a reboot discards those writes, whereas state_dir may
// survive it.
func unflushedDir(stateDir string) string { return filepath.Join(stateDir, "unflushed", link.BootID()) }

// MarkUnflushed makes a lane count as live, even after its end, until ClearUnflushed.
func MarkUnflushed(stateDir, id string) error {
	dir := unflushedDir(stateDir)
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, filepath.Base(id)), nil, 0o600))
}

// ClearUnflushed reverses MarkUnflushed.
func ClearUnflushed(stateDir, id string) error {
	return os.Remove(filepath.Join(unflushedDir(stateDir), filepath.Base(id)))
}

// Unflushed lists the marked lanes.
func Unflushed(stateDir string) (ids []string, err error) {
	entries, err := os.ReadDir(unflushedDir(stateDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		ids = append(ids, e.Name())
	}
	return ids, err
}

package lane

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/plugins/driver/allocdir"
)

const (
	sharedMemoryDir = "/dev/shm"
	// sharedMemoryLink points to the lane's directory in sharedMemoryDir, so that it is found after a crash.
	sharedMemoryLink = "shm"
)

// ParkingMount returns where a keeper mounts the tmpfs for its lane's parked models.
func (d Dir) ParkingMount() string { return d.path("parking") }

// MakeSharedMemory creates a directory in the host's /dev/shm. Other users can traverse it, but not list it.
func (d Dir) MakeSharedMemory() (string, error) {
	path := filepath.Join(sharedMemoryDir, "gangd-"+d.Name()+"-"+rand.Text())
	if err := os.Symlink(path, d.path(sharedMemoryLink)); err != nil {
		return "", err
	}
	if err := os.Mkdir(path, 0o711); err != nil {
		return "", err
	}
	return path, os.Chmod(path, 0o711) // regardless of the umask
}

// RemoveSharedMemory undoes MakeSharedMemory, if that was called.
func (d Dir) RemoveSharedMemory() error {
	path, err := os.Readlink(d.path(sharedMemoryLink))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = allocdir.RemoveAll(sharedMemoryDir, filepath.Base(path))
	}
	if err != nil {
		return fmt.Errorf("remove the lane's parked models: %w", err)
	}
	return nil
}

package container

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// ReadDir returns up to limit entries of a directory in the image, or nothing if there is no such directory.
func (r *Runtime) ReadDir(path string, limit int) (entries []fs.DirEntry) {
	_ = r.inMountsDir(func() error {
		dir, err := openInRoot("image", path, unix.O_RDONLY|unix.O_DIRECTORY)
		if err != nil {
			return err
		}
		defer dir.Close()
		entries, err = dir.ReadDir(limit)
		return err
	})
	return entries
}

package image

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	workPrefix = "gangd-convert-"
	// workMarker is created once a directory is locked. Sweep removes no directory without it.
	workMarker = ".gangd-conversion"
	// spaceFactor is a conversion's peak disk use per byte of layers: two copies of the layers, the
	// unpacked image (assuming 2:1 compression), the squashfs file and the SIF file.
	spaceFactor = 6
)

// parentDir is WorkDir or its default. /var/tmp comes before /tmp, which is often in memory.
func (c Converter) parentDir() string {
	switch {
	case c.WorkDir != "":
		return c.WorkDir
	case os.Getenv("TMPDIR") == "" && unix.Access("/var/tmp", unix.W_OK) == nil:
		return "/var/tmp"
	}
	return os.TempDir()
}

// workDir holds the files of one conversion. Its lock tells other agents on the host that it is in use.
type workDir struct{ lock *os.File }

// newWorkDir fails unless parent has room to convert layers of so many bytes.
func newWorkDir(parent string, layerBytes int64) (workDir, error) {
	if err := cmp.Or(os.MkdirAll(parent, 0o700), checkSpace(parent, float64(layerBytes)*spaceFactor)); err != nil {
		return workDir{}, err
	}
	path, err := os.MkdirTemp(parent, workPrefix)
	if err != nil {
		return workDir{}, err
	}
	d, err := lockWorkDir(path)
	if err != nil {
		return d, errors.Join(err, os.Remove(path))
	}
	if err := os.WriteFile(filepath.Join(path, workMarker), nil, 0o600); err != nil {
		return d, errors.Join(err, d.remove())
	}
	return d, nil
}

func checkSpace(dir string, needBytes float64) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return err
	}
	const mib = 1 << 20
	if free := float64(disk.Bavail) * float64(disk.Bsize); free < needBytes {
		return fmt.Errorf("it needs about %.0f MiB, but %s has %.0f MiB free", needBytes/mib, dir, free/mib)
	}
	return nil
}

func lockWorkDir(path string) (workDir, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return workDir{}, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return workDir{}, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return workDir{f}, nil
}

func (d workDir) path() string { return d.lock.Name() }

// remove deletes the marker last, so that Sweep can complete an interrupted removal.
func (d workDir) remove() error {
	defer d.lock.Close()
	// Unpacked images have read-only directories. The removal reports whatever fails here.
	_ = filepath.WalkDir(d.path(), func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = os.Chmod(name, 0o700)
		}
		return nil
	})
	entries, err := d.lock.Readdirnames(-1)
	for _, name := range entries {
		if name != workMarker {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path(), name)))
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(d.path())
}

// Sweep removes the directories of conversions whose agent was killed. It leaves those of
// running conversions and of other users.
func (c Converter) Sweep() error {
	entries, err := os.ReadDir(c.parentDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		path := filepath.Join(c.parentDir(), entry.Name())
		if !entry.IsDir() || !strings.HasPrefix(entry.Name(), workPrefix) || !isOwn(path) || !isOwn(filepath.Join(path, workMarker)) {
			continue
		}
		if d, inUse := lockWorkDir(path); inUse == nil {
			err = errors.Join(err, d.remove())
		}
	}
	return err
}

func isOwn(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

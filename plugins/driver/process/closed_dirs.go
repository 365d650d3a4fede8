package process

import (
	"errors"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// OpenTo returns a view in which a user can reach the paths in Keep, even below an inaccessible directory such as
// /root. It hides each such directory, so the user gains access to nothing else in it. It needs root.
func (v Isolation) OpenTo(user *Credential) Isolation {
	opened := v
	opened.Hide = slices.Clone(v.Hide)
	opened.Keep = nil
	for _, path := range v.Keep {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil || !filepath.IsAbs(path) || user.isDenied(path) {
			continue
		}
		opened.Keep = append(opened.Keep, path)
		for _, dir := range slices.Concat(ancestors(path), ancestors(resolved)) {
			if user.isDenied(dir) {
				opened.Hide = append(opened.Hide, dir)
			}
		}
	}
	slices.Sort(opened.Keep)
	slices.Sort(opened.Hide)
	opened.Hide = slices.Compact(opened.Hide)
	slices.Reverse(opened.Hide) // children first, while their paths still exist
	return opened
}

// ancestors returns the parent directories of a path, other than the root directory.
func ancestors(path string) []string {
	var dirs []string
	for dir := filepath.Dir(path); dir != "/"; dir = filepath.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// isDenied reports whether path is a directory whose own permissions keep the user out.
func (c *Credential) isDenied(path string) bool {
	dir, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(dir)
	err = c.Do(func() error { return unix.Fstatat(dir, ".", new(unix.Stat_t), 0) })
	return errors.Is(err, unix.EACCES)
}

package project

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxLinkChain is the number of links in a row that Linux follows.
const maxLinkChain = 40

// sharedTarget returns the path under which the nodes can be expected to have a link's target, or "". It follows the
// link as the kernel would, until it meets an absolute link to shared storage.
func (t *tree) sharedTarget(link string) string {
	dir := filepath.Dir(link)
	rest := []string{filepath.Base(link)}
	for links := 0; len(rest) > 0 && links < maxLinkChain; {
		next := filepath.Join(dir, rest[0])
		rest = rest[1:]
		text, err := os.Readlink(next)
		if err != nil {
			dir = next
			continue
		}
		links++
		if filepath.IsAbs(text) {
			if path := filepath.Join(text, filepath.Join(rest...)); t.isShared(link, path) {
				return path
			}
			dir = "/"
		}
		rest = append(strings.Split(text, "/"), rest...)
	}
	return ""
}

// isShared reports whether an absolute path can be the same on the nodes. Home directories, temporary directories and
// the link's git repository cannot, unless they are on a network file system.
func (t *tree) isShared(link, path string) bool {
	isPersonal := slices.ContainsFunc(t.personalDirs, func(dir string) bool { return isBelow(dir, path) })
	return !isPersonal && !t.isInRepository(link, path) || isOnNetwork(path)
}

// personalDirs returns the home and temporary directories, with and without their links resolved.
func personalDirs(getenv func(string) string) []string {
	var dirs []string
	for _, dir := range []string{"/home", "/Users", "/root", "/tmp", "/var/tmp", getenv("HOME"), getenv("TMPDIR")} {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil && filepath.IsAbs(dir) && resolved != "/" {
			dirs = append(dirs, dir, resolved)
		}
	}
	return dirs
}

package process

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
)

const (
	// searchDepth is deep enough to reach /var/lib/php/sessions from /var.
	searchDepth = 3
	// maxSearchedEntries limits the entries that are read from each directory, so that a full spool does not delay a lane.
	maxSearchedEntries = 4096
)

// WorldWritableDirs lists the directories that every user can write to, up to three levels below the roots.
// It enters only local file systems, so it never waits for a file server. The paths in except are left out,
// with the directories above and below them.
func WorldWritableDirs(roots, except []string) ([]string, error) {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	s := dirSearch{except: except, types: make(map[string]string)}
	for _, m := range mounts {
		s.types[m.Mountpoint] = m.FSType // the last mount hides the others
	}
	for _, root := range roots {
		s.visit(root, 0)
	}
	return s.found, nil
}

type dirSearch struct {
	except []string
	types  map[string]string // the file system type of each mount point
	found  []string
}

func (s *dirSearch) visit(dir string, depth int) {
	kind, mounted := s.types[dir]
	nonLocal := mounted && !slices.Contains(localFileSystems, kind)
	if nonLocal || slices.Contains(s.except, dir) {
		return
	}
	const othersEnter, othersWrite fs.FileMode = 0o001, 0o002
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() || info.Mode()&othersEnter == 0 {
		return
	}
	if info.Mode()&othersWrite != 0 {
		if !slices.ContainsFunc(s.except, func(path string) bool { return isWithin(path, dir) }) {
			s.found = append(s.found, dir)
		}
		return
	}
	if depth < searchDepth {
		for _, name := range subdirectories(dir) {
			s.visit(filepath.Join(dir, name), depth+1)
		}
	}
}

// subdirectories returns the names of a directory's subdirectories. It ignores errors, because the host's directories
// come and go.
func subdirectories(dir string) (names []string) {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(maxSearchedEntries)
	for _, entry := range entries {
		if entry.IsDir() {
			names = append(names, entry.Name())
		}
	}
	return names
}

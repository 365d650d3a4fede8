package dirtar

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"
)

// Baseline records a directory before a program runs in it, so that only what the program wrote is archived.
// A directory with a baseline also omits new caches and environments: see isCache.
type Baseline map[string]stamp

// stamp is zero for a directory, whose entries are compared one by one.
type stamp struct {
	Bytes    int64 `json:"b,omitempty"`
	Modified int64 `json:"m,omitempty"` // Unix nanoseconds
	Changed  int64 `json:"c,omitempty"` // the ctime, which a program cannot set back
	// Excluded marks an entry that is never listed, whatever is written to it or below it.
	Excluded bool `json:"x,omitempty"`

	// The stamp of "." describes the whole directory.

	// User is the ranks' user ID. Unless that is root, root's entries are omitted.
	User *int `json:"o,omitempty"`
	// Home marks a home directory, in which tools keep their settings, credentials and caches under hidden names.
	Home bool `json:"h,omitempty"`
	// Overlay marks a directory in the upper layer of an overlay file system.
	Overlay bool `json:"l,omitempty"`
}

func stampOf(info fs.FileInfo) stamp {
	if info.IsDir() {
		return stamp{}
	}
	return stamp{Bytes: info.Size(), Modified: info.ModTime().UnixNano(), Changed: changeTime(info)}
}

// NewBaseline records a directory that was just filled. It gives each file a past modification time of its own,
// so that neither a write within the clock's resolution nor a rename over another file goes unnoticed.
func NewBaseline(dir *os.Root) (Baseline, error) {
	b := Baseline{".": {}}
	past := time.Now().Add(-2 * time.Second)
	return b, Walk(dir, func(name string, entry fs.DirEntry) (bool, error) {
		if entry.Type().IsRegular() {
			past = past.Add(time.Microsecond)
			if err := dir.Chtimes(name, past, past); err != nil {
				return false, err
			}
		}
		return true, b.add(dir, name)
	})
}

// Record adds the entries of dir that the baseline does not omit, and changes nothing in it.
func (b Baseline) Record(dir *os.Root) error {
	return Walk(dir, func(name string, _ fs.DirEntry) (bool, error) {
		if b.Omits(dir, name) {
			return false, nil
		}
		err := b.add(dir, name)
		if errors.Is(err, fs.ErrNotExist) { // Nomad has replaced it
			return false, nil
		}
		return true, err
	})
}

func (b Baseline) add(dir *os.Root, name string) error {
	info, err := dir.Lstat(name)
	if err == nil {
		b[name] = stampOf(info)
	}
	return err
}

// Exclude omits names, with all that is below them.
func (b Baseline) Exclude(names ...string) {
	for _, name := range names {
		b[path.Clean(name)] = stamp{Excluded: true}
	}
}

// ExcludeRoot omits what belongs to root, unless the ranks run as root. Nomad and the keeper add such
// files at any time, and a rank may be able to rename one that it cannot read.
func (b Baseline) ExcludeRoot(ranksUID int) {
	top := b["."]
	top.User = &ranksUID
	b["."] = top
}

// MarkHome omits the hidden entries at the top of the directory.
func (b Baseline) MarkHome() {
	top := b["."]
	top.Home = true
	b["."] = top
}

// MarkOverlay omits the entries by which an overlay file system records deletions and new attributes.
func (b Baseline) MarkOverlay() {
	top := b["."]
	top.Overlay = true
	b["."] = top
}

// Moved returns the baseline for a directory that holds only the new and changed entries of this one.
func (b Baseline) Moved() Baseline {
	return Baseline{".": b["."]}
}

// ExcludesBelow reports whether a directory holds one of the names given to Exclude.
func (b Baseline) ExcludesBelow(dir string) bool {
	for name, s := range b {
		if s.Excluded && strings.HasPrefix(name, dir+"/") {
			return true
		}
	}
	return false
}

// Has reports whether name existed before the program ran.
func (b Baseline) Has(name string) bool {
	_, existed := b[name]
	return existed
}

// Excludes reports whether name is one of those given to Exclude, or is below one.
func (b Baseline) Excludes(name string) bool {
	return name != "." && (b[name].Excluded || b.Excludes(path.Dir(name)))
}

// Omits reports whether an entry of dir is not the program's output. Its parents must not be omitted.
func (b Baseline) Omits(dir *os.Root, name string) bool {
	if b == nil {
		return false
	}
	before, existed := b[name]
	if before.Excluded {
		return true
	}
	info, err := dir.Lstat(name)
	switch user := b["."].User; {
	case err != nil:
		return false // the listing reports it
	case existed:
		return !info.IsDir() && before == stampOf(info)
	case user != nil && *user != 0 && owner(info) == 0:
		return true
	case b["."].Overlay && isOverlayRecord(dir, name, info):
		return true
	}
	return b.isCache(dir, name, info.IsDir())
}

// Walk visits the entries of a directory, and enters one if visit returns true. It continues after
// a directory that it cannot read. Unlike fs.WalkDir, it accepts names that are not UTF-8.
func Walk(dir *os.Root, visit func(name string, entry fs.DirEntry) (enter bool, err error)) error {
	var unreadable error
	for queue := []string{"."}; len(queue) > 0; queue = queue[1:] {
		entries, err := ReadDir(dir, queue[0])
		unreadable = cmp.Or(unreadable, err)
		for _, entry := range entries {
			name := path.Join(queue[0], entry.Name())
			enter, err := visit(name, entry)
			if err != nil {
				return err
			}
			if enter && entry.IsDir() {
				queue = append(queue, name)
			}
		}
	}
	return unreadable
}

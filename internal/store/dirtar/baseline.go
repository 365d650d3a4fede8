package dirtar

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"
)

// Baseline records a directory before a program runs in it, so that only what the program wrote is archived.
type Baseline map[string]stamp

// stamp is zero for a directory, whose entries are compared one by one.
type stamp struct {
	Bytes    int64 `json:"b,omitempty"`
	Modified int64 `json:"m,omitempty"` // Unix nanoseconds
	Changed  int64 `json:"c,omitempty"` // the ctime, which a program cannot set back
	// Excluded marks an entry that is never listed, whatever is written to it or below it.
	Excluded bool `json:"x,omitempty"`
	// Owner, in the stamp of ".", limits the listing to the entries of that user.
	Owner *int `json:"o,omitempty"`
}

func stampOf(info fs.FileInfo) stamp {
	if info.IsDir() {
		return stamp{}
	}
	return stamp{Bytes: info.Size(), Modified: info.ModTime().UnixNano(), Changed: changeTime(info)}
}

// isToolDir reports whether a tool made the directory for itself. A clone's .git may hold credentials.
func isToolDir(dir *os.Root, name string) bool {
	switch base := path.Base(name); {
	case slices.Contains([]string{".git", ".pixi", "__pycache__", "node_modules"}, base):
		return true
	case base[0] == '.' || base == "venv" || base == "env": // under another name, it may also hold results
		return slices.ContainsFunc([]string{"pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"}, func(marker string) bool {
			_, err := dir.Lstat(path.Join(name, marker))
			return err == nil
		})
	}
	return false
}

// NewBaseline records dir. It gives each file a past modification time of its own, so that neither a write
// within the clock's resolution nor a rename over another file goes unnoticed.
func NewBaseline(dir *os.Root) (Baseline, error) {
	b, past := make(Baseline), time.Now().Add(-2*time.Second)
	return b, fs.WalkDir(dir.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if !fs.ValidPath(name) {
			return nil // it could not be archived either
		}
		if err == nil && entry.Type().IsRegular() {
			past = past.Add(time.Microsecond)
			err = dir.Chtimes(name, past, past)
		}
		if err != nil {
			return err
		}
		info, err := dir.Lstat(name)
		if err == nil {
			b[name] = stampOf(info)
		}
		return err
	})
}

// Excluding returns a baseline that lists only what a user adds to a directory beside the given names.
// It checks the owner too, because the user may be able to rename an entry that it cannot read.
func Excluding(names []string, uid int) Baseline {
	b := Baseline{".": {Owner: &uid}}
	for _, name := range names {
		b[name] = stamp{Excluded: true}
	}
	return b
}

// Excludes reports whether name is one of those given to Excluding.
func (b Baseline) Excludes(name string) bool { return b[name].Excluded }

// omits reports whether name is excluded, an unchanged file or link, a tool's new directory, or the place of a Nomad task's secrets.
func (b Baseline) omits(dir *os.Root, name string) bool {
	if b == nil {
		return false
	} else if name == "secrets" || b.Excludes(name) {
		return true
	}
	if uid := b["."].Owner; uid != nil {
		if info, err := dir.Lstat(name); err != nil || owner(info) != *uid {
			return true
		}
	}
	before, existed := b[name]
	if !existed {
		return isToolDir(dir, name)
	}
	info, err := dir.Lstat(name)
	return err == nil && !info.IsDir() && before == stampOf(info)
}

// dropUnchanged removes the directories of a source's baseline in which nothing is listed.
func (l *Listing) dropUnchanged(s Source) {
	occupied := make(map[string]bool)
	for _, e := range slices.Backward(l.Entries) {
		if _, existed := s.Baseline[e.path]; existed && e.root == s.Root && e.Type.IsDir() && !occupied[e.Name] {
			delete(l.byName, e.Name)
		} else {
			occupied[path.Dir(e.Name)] = true
		}
	}
}

// skipLinksToUnchanged removes the links that would dangle because of the baseline. Each must follow those that it leads through.
func (l *Listing) skipLinksToUnchanged(s Source, entries []*Entry, links pendingLinks) {
	for _, e := range entries {
		to := links.resolveParents(path.Join(path.Dir(e.path), links.targets[e.path]))
		_, err := s.Root.Lstat(to)
		if l.byName[e.Name] == e && to != "." && (s.Baseline.omits(s.Root, to) || err == nil && l.byName[links.mergedName(to)] == nil) {
			l.Skip(e.path, errors.New("a link to an unchanged file or directory of the project"))
			delete(l.byName, e.Name)
		}
	}
}

package dirtar

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"time"
	"unicode/utf8"
)

// Baseline records a directory before a program runs in it, so that only what the program wrote is archived. A
// directory with a baseline also omits new caches and environments: see isCache. The map's keys come from nameKey and
// identityKey.
type Baseline map[string]stamp

// stamp records the state of one entry. It is zero for a directory, whose entries are compared one by one.
type stamp struct {
	Bytes    int64 `json:"b,omitempty"`
	Modified int64 `json:"m,omitempty"` // Unix nanoseconds
	Changed  int64 `json:"c,omitempty"` // the ctime, which a program cannot set back
	// Excluded marks an entry that is never listed, whatever is written to it or below it.
	Excluded bool `json:"x,omitempty"`
	// Installed marks a file that the gang's setup wrote. A change to it is listed even if the directory has OnlyNew.
	Installed bool `json:"i,omitempty"`

	// The remaining fields are set only in the stamp of ".", and describe the whole directory.

	// User is the user ID that the ranks run as. If that is not root, the entries that root owns are omitted.
	User *int `json:"o,omitempty"`
	// Home marks a home directory, in which tools keep their settings, credentials and caches under hidden names.
	Home bool `json:"h,omitempty"`
	// OnlyNew marks a directory whose existing files do not belong to the program, so changes to them are omitted too.
	OnlyNew bool `json:"n,omitempty"`
	// KeepsCaches marks a directory that is only for results, so that nothing in it is omitted as a cache.
	KeepsCaches bool `json:"k,omitempty"`
	// Overlay marks a directory in the upper layer of an overlay file system.
	Overlay bool `json:"l,omitempty"`
}

// nameKey returns the key for a name. It quotes invalid UTF-8, which JSON would replace. The leading slash prevents a
// clash, because no name begins with one.
func nameKey(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	return fmt.Sprintf("/%q", name)
}

// identityKey returns a key that identifies a file regardless of its name. The modification time distinguishes it
// from a later file that reuses the inode.
func identityKey(info fs.FileInfo) string {
	return fmt.Sprintf("/%d-%d", inode(info), info.ModTime().UnixNano())
}

func stampOf(info fs.FileInfo) stamp {
	if info.IsDir() {
		return stamp{}
	}
	return stamp{Bytes: info.Size(), Modified: info.ModTime().UnixNano(), Changed: changeTime(info)}
}

// NewBaseline records a directory that was just filled. It gives each file a distinct modification time in the past,
// so that neither a write within the clock's resolution nor a rename over another file goes unnoticed.
func NewBaseline(dir *os.Root) (Baseline, error) {
	b := Baseline{".": {}}
	past := time.Now().Add(-2 * time.Second)
	var last lastFolder
	defer last.close()
	return b, Walk(dir, func(name string, entry fs.DirEntry) (bool, error) {
		parent, base, err := last.locate(dir, name)
		if err != nil {
			return false, err
		}
		if entry.Type().IsRegular() {
			past = past.Add(time.Microsecond)
			if err := parent.Chtimes(base, past, past); err != nil {
				return false, err
			}
		}
		info, err := parent.Lstat(base)
		if err != nil {
			return false, err
		}
		b[nameKey(name)] = stampOf(info)
		return true, nil
	})
}

// Record adds the entries of dir that the baseline does not omit. Unlike NewBaseline, it does not modify dir.
func (b Baseline) Record(dir *os.Root) error { return b.record(dir, false) }

// RecordInstalls adds what the gang's setup has written to dir since the baseline was recorded. Such a file is output
// only if the program changes it.
func (b Baseline) RecordInstalls(dir *os.Root) error { return b.record(dir, true) }

func (b Baseline) record(dir *os.Root, installed bool) error {
	if !b.Has(".") { // add an entry, because an empty baseline would be stored as if there were no baseline
		b["."] = stamp{}
	}
	return Walk(dir, func(name string, _ fs.DirEntry) (bool, error) {
		if b.Omits(dir, name) {
			return false, nil
		}
		err := b.add(dir, name, installed)
		if errors.Is(err, fs.ErrNotExist) { // Nomad has just replaced the entry
			return false, nil
		}
		return true, err
	})
}

func (b Baseline) add(dir *os.Root, name string, installed bool) error {
	info, err := dir.Lstat(name)
	if err != nil {
		return err
	}
	state := stampOf(info)
	state.Installed = installed
	b[nameKey(name)] = state
	return nil
}

// Exclude omits names, and everything below them. Their parents are recorded as existing, because mount points are
// created later.
func (b Baseline) Exclude(names ...string) {
	for _, name := range names {
		b[nameKey(path.Clean(name))] = stamp{Excluded: true}
		for parent := path.Dir(name); !b.Has(parent); parent = path.Dir(parent) {
			b[nameKey(parent)] = stamp{}
		}
	}
}

// ExcludeFile omits a file under whatever name it is moved or linked to.
func (b Baseline) ExcludeFile(info fs.FileInfo) {
	b[identityKey(info)] = stamp{Excluded: true}
}

// ExcludeRoot omits entries owned by root, unless the ranks run as root. Nomad and the keeper add such files at any
// time, and a rank may be able to rename one that it cannot read.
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

// IsOverlay reports whether MarkOverlay was called.
func (b Baseline) IsOverlay() bool { return b["."].Overlay }

// MarkOnlyNew marks a directory that holds more than results. The listing then omits changes to the files that Record
// finds, and does not warn about sockets or links to the outside that a program leaves there.
func (b Baseline) MarkOnlyNew() {
	top := b["."]
	top.OnlyNew = true
	b["."] = top
}

// KeepCaches includes caches and environments, which are omitted by default (see isCache).
func (b Baseline) KeepCaches() {
	top := b["."]
	top.KeepsCaches = true
	b["."] = top
}

// KeepsCaches reports whether KeepCaches was called.
func (b Baseline) KeepsCaches() bool { return b["."].KeepsCaches }

// Has reports whether name existed before the program ran.
func (b Baseline) Has(name string) bool {
	_, existed := b[nameKey(name)]
	return existed
}

// Excludes reports whether name is one of those given to Exclude, or is below one.
func (b Baseline) Excludes(name string) bool {
	return name != "." && (b[nameKey(name)].Excluded || b.Excludes(path.Dir(name)))
}

// Withholds reports whether ExcludeRoot or ExcludeFile applies to an entry. A world-writable
// directory may hold the program's files, regardless of its owner.
func (b Baseline) Withholds(info fs.FileInfo) bool {
	user := b["."].User
	isPublicDir := info.IsDir() && info.Mode()&0o007 == 0o007
	if user != nil && *user != 0 && owner(info) == 0 && !isPublicDir {
		return true
	}
	return b[identityKey(info)].Excluded
}

// Omits reports whether an entry of dir is not the program's output. The caller must already have checked that the
// entry's parents are not omitted.
func (b Baseline) Omits(dir *os.Root, name string) bool {
	if b == nil {
		return false
	}
	before, existed := b[nameKey(name)]
	if before.Excluded || b.isHiddenInHome(name) {
		return true
	}
	info, err := dir.Lstat(name)
	switch {
	case err != nil:
		return false // do not omit the entry, so that the listing reports the error
	case b.Withholds(info), b["."].Overlay && isOverlayRecord(dir, name, info):
		return true
	case before.Installed:
		before.Installed = false
		return !info.IsDir() && before == stampOf(info)
	case existed:
		return !info.IsDir() && (b["."].OnlyNew || before == stampOf(info))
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

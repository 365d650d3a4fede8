package dirtar

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
)

// maxNamed is how many skipped entries a warning names.
const maxNamed = 5

// maxPathBytes leaves room below PATH_MAX for the directory into which an archive is unpacked.
const maxPathBytes = 3072

// Source is a directory to archive.
type Source struct {
	Root *os.Root
	// Paths are the absolute paths by which its links may refer to it.
	Paths []string
	// Suffix is appended to a name under which an earlier source has different content.
	Suffix string
	// Baseline, if set, limits the listing to what is new or changed.
	Baseline Baseline
}

// Entry is a file, link or directory.
type Entry struct {
	Name  string // in the archive
	Bytes int64
	Type  fs.FileMode
	// Incidental marks a change to a baseline, which may be a download rather than a result.
	Incidental bool

	root         *os.Root
	path, target string
}

// Open opens a regular file.
func (e *Entry) Open() (*os.File, error) {
	return e.root.OpenFile(e.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a FIFO
}

// Listing merges sources into one tree, and records the entries that cannot be stored.
type Listing struct {
	// Entries has each directory before its content.
	Entries []*Entry

	byName  map[string]*Entry
	roots   []*os.Root
	named   []string
	skipped int
}

// Add lists a source, and takes over its root. It works breadth first, so that a deep cache cannot
// use up MaxEntries before the files at the top.
func (l *Listing) Add(ctx context.Context, s Source) {
	if l.roots = append(l.roots, s.Root); l.byName == nil {
		l.byName = make(map[string]*Entry)
	}
	links := newPendingLinks()
	insert := func(e *Entry) {
		e.Incidental = s.Baseline != nil
		l.insert(ctx, e, s.Suffix)
		links.record(e.path, e.Name)
	}
	for queue := []*Entry{{Name: ".", path: "."}}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		children, err := fs.ReadDir(s.Root.FS(), dir.path)
		if err != nil {
			l.Skip(dir.Name, err)
		}
		for _, child := range children {
			e := &Entry{Name: path.Join(dir.Name, child.Name()), root: s.Root, path: path.Join(dir.path, child.Name())}
			if ctx.Err() != nil {
				l.Skip(e.Name, context.Cause(ctx))
			} else if s.Baseline.omits(s.Root, e.path) {
				continue
			} else if err := e.inspect(s.Paths); err != nil {
				l.Skip(e.Name, err)
			} else if len(l.Entries)+len(links.targets) == MaxEntries {
				l.Skip(e.Name, fmt.Errorf("more than %d entries", MaxEntries))
			} else if e.Type == fs.ModeSymlink {
				links.targets[e.path] = e.target
			} else if insert(e); e.Type.IsDir() {
				queue = append(queue, e)
			}
		}
	}
	var linked []*Entry
	links.flush(func(name, target string) {
		e := &Entry{Name: links.mergedName(name), Type: fs.ModeSymlink, root: s.Root, path: name, target: target}
		insert(e)
		linked = append(linked, e)
	})
	if s.Baseline != nil {
		l.dropUnchanged(s)
		l.skipLinksToUnchanged(s, linked, links)
		l.Entries = slices.DeleteFunc(l.Entries, func(e *Entry) bool { return l.byName[e.Name] == nil })
	}
}

func (e *Entry) inspect(paths []string) error {
	if !fs.ValidPath(e.Name) || len(e.Name) > maxPathBytes {
		return fmt.Errorf("the path is not UTF-8, or longer than %d bytes", maxPathBytes)
	}
	info, err := e.root.Lstat(e.path)
	if err != nil {
		return err
	}
	switch e.Type = info.Mode().Type(); e.Type {
	case 0:
		e.Bytes = info.Size()
	case fs.ModeSymlink:
		e.target, err = linkTarget(e.root, paths, e.path)
	case fs.ModeDir:
	default:
		err = errors.New("a socket, FIFO or device")
	}
	return err
}

// insert gives e a free name, unless an equal entry is listed. Directories are merged.
func (l *Listing) insert(ctx context.Context, e *Entry, suffix string) {
	e.Name = firstName(e.Name, suffix, func(name string) bool {
		o := l.byName[name]
		return o == nil || o.Type == e.Type && o.Bytes == e.Bytes && o.target == e.target &&
			(!e.Type.IsRegular() || sameContent(ctx, o.root, o.path, e.root, e.path))
	})
	if l.byName[e.Name] == nil {
		l.byName[e.Name], l.Entries = e, append(l.Entries, e)
	}
}

// Skip records that an entry is not stored.
func (l *Listing) Skip(name string, reason error) {
	if e, ok := reason.(*fs.PathError); ok {
		reason = e.Err // without the node's path
	}
	if l.skipped++; l.skipped <= maxNamed {
		l.named = append(l.named, fmt.Sprintf("%.150q (%.200s)", name, reason))
	}
}

// Warning describes the skipped entries, or is empty.
func (l *Listing) Warning() string {
	switch named := strings.Join(l.named, ", "); {
	case l.skipped > maxNamed:
		return fmt.Sprintf("skipped %d entries, including %s", l.skipped, named)
	case l.skipped > 0:
		return "skipped " + named
	}
	return ""
}

// Empty reports whether nothing was listed or skipped.
func (l *Listing) Empty() bool { return len(l.Entries) == 0 && l.skipped == 0 }

// Close closes the sources.
func (l *Listing) Close() {
	for _, root := range l.roots {
		root.Close()
	}
}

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

// maxPathBytes is below PATH_MAX, to allow for the path of the directory into which an archive is unpacked.
const maxPathBytes = 3072

// These are the reasons for skipping an entry that has no content. Skipping such an entry loses no data.
var (
	errSpecial     = errors.New("a socket, FIFO or device")
	errLinkOutside = errors.New("a link to the outside")
	errLinkOmitted = errors.New("a link to something that is not part of the output")
)

func hasNoContent(reason error) bool {
	return reason == errSpecial || reason == errLinkOutside || reason == errLinkOmitted
}

// Source is a directory to archive.
type Source struct {
	Root *os.Root
	// Paths are the absolute paths by which the directory's symbolic links may refer to the directory.
	Paths []string
	// Suffix is appended to an entry's name if an earlier source has different content under that name.
	Suffix string
	// Baseline, if set, limits the listing to what is new or changed.
	Baseline Baseline
	// Omit, if set, leaves out further entries.
	Omit func(name string, entry fs.DirEntry) bool
}

// Entry is a file, link or directory.
type Entry struct {
	Name  string // the name in the archive
	Bytes int64
	Type  fs.FileMode

	root         *os.Root
	path, target string
	// hasOmitted is true for a directory that contains an omitted entry.
	hasOmitted bool
	// failed is true once Pack has skipped the entry.
	failed bool
}

func (e *Entry) open(last *lastFolder) (*os.File, error) {
	folder, base, err := last.locate(e.root, e.path)
	if err != nil {
		return nil, err
	}
	return folder.OpenFile(base, os.O_RDONLY|syscall.O_NONBLOCK, 0) // do not block, because the file may have become a FIFO
}

// Listing merges sources into one tree, and records the entries that cannot be stored.
type Listing struct {
	// Entries lists each directory before its content.
	Entries []*Entry

	byName map[string]*Entry
	roots  []*os.Root
	// skippedNames describes the first maxNamed skipped entries.
	skippedNames []string
	skipped      int
	// incomplete is true if a regular file may be among the skipped entries.
	incomplete   bool
	omittedLinks omittedLinks
}

// Add lists a source, and takes ownership of its root. It works breadth first, so that a deep cache cannot use up
// MaxEntries before the files at the top.
func (l *Listing) Add(ctx context.Context, s Source) {
	l.roots = append(l.roots, s.Root)
	if l.byName == nil {
		l.byName = make(map[string]*Entry)
	}
	var last lastFolder
	defer last.close()
	links := newPendingLinks()
	insert := func(e *Entry) {
		l.insert(ctx, e, s.Suffix)
		links.record(e.path, e.Name)
	}
	for queue := []*Entry{{Name: ".", path: "."}}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		children, err := ReadDir(s.Root, dir.path)
		if err != nil {
			l.Skip(dir.Name, err)
		}
		for _, child := range children {
			e := &Entry{Name: path.Join(dir.Name, child.Name()), root: s.Root, path: path.Join(dir.path, child.Name())}
			if ctx.Err() != nil {
				l.Skip(e.Name, context.Cause(ctx))
			} else if s.Baseline.Omits(s.Root, e.path) || s.Omit != nil && s.Omit(e.path, child) {
				dir.hasOmitted = true
			} else if err := e.inspect(&last, s.Paths); hasNoContent(err) && s.Baseline["."].OnlyNew {
				dir.hasOmitted = true
				l.omittedLinks.record(e.Name, err)
			} else if err != nil {
				l.Skip(e.Name, err)
			} else if len(l.Entries)+len(links.targets) == MaxEntries {
				l.Skip(e.Name, fmt.Errorf("more than %d entries", MaxEntries))
			} else if e.Type == fs.ModeSymlink {
				links.targets[e.path] = e.target
			} else {
				insert(e)
				if e.Type.IsDir() {
					queue = append(queue, e)
				}
			}
		}
	}
	var linked []*Entry
	links.flush(func(name, target string) {
		e := &Entry{Name: links.mergedName(name), Type: fs.ModeSymlink, root: s.Root, path: name, target: target}
		insert(e)
		linked = append(linked, e)
	})
	if s.Baseline != nil || s.Omit != nil {
		l.dropUnchanged(s)
		l.skipLinksToUnchanged(s, linked, links)
		l.Entries = slices.DeleteFunc(l.Entries, func(e *Entry) bool { return l.byName[e.Name] == nil })
	}
}

func (e *Entry) inspect(last *lastFolder, paths []string) error {
	if len(e.Name) > maxPathBytes {
		return fmt.Errorf("the path is longer than %d bytes", maxPathBytes)
	}
	folder, base, err := last.locate(e.root, e.path)
	if err != nil {
		return err
	}
	info, err := folder.Lstat(base)
	if err != nil {
		return err
	}
	e.Type = info.Mode().Type()
	switch e.Type {
	case 0:
		e.Bytes = info.Size()
	case fs.ModeSymlink:
		e.target, err = linkTarget(e.root, paths, e.path)
	case fs.ModeDir:
	default:
		err = errSpecial
	}
	return err
}

// insert adds e under an unused name, unless an equal entry is already listed. Directories are merged.
func (l *Listing) insert(ctx context.Context, e *Entry, suffix string) {
	e.Name = firstUsableName(e.Name, suffix, func(name string) bool {
		existing := l.byName[name]
		return existing == nil || existing.Type == e.Type && existing.Bytes == e.Bytes && existing.target == e.target &&
			(!e.Type.IsRegular() || sameContent(ctx, existing.root, existing.path, e.root, e.path))
	})
	if l.byName[e.Name] == nil {
		l.byName[e.Name] = e
		l.Entries = append(l.Entries, e)
	}
}

// Skip records that an entry is not stored.
func (l *Listing) Skip(name string, reason error) {
	if e, ok := reason.(*fs.PathError); ok {
		reason = e.Err // omit the error's path, which is specific to the node
	}
	if !hasNoContent(reason) {
		l.incomplete = true
	}
	l.omittedLinks.record(name, reason)
	l.skipped++
	if l.skipped <= maxNamed {
		l.skippedNames = append(l.skippedNames, fmt.Sprintf("%.150q (%.200s)", name, reason))
	}
}

// Warning describes the skipped entries, or is empty.
func (l *Listing) Warning() string {
	switch named := strings.Join(l.skippedNames, ", "); {
	case l.skipped > maxNamed:
		return fmt.Sprintf("skipped %d entries, including %s", l.skipped, named)
	case l.skipped > 0:
		return "skipped " + named
	}
	return ""
}

// Incomplete reports whether a regular file may have been skipped.
func (l *Listing) Incomplete() bool { return l.incomplete }

// OmittedLinks returns the names of links that were left out because their targets are not in the listing. If there
// are many, it returns only the first few of each folder.
func (l *Listing) OmittedLinks() []string { return l.omittedLinks.names }

// Empty reports whether nothing was listed or skipped.
func (l *Listing) Empty() bool { return len(l.Entries) == 0 && l.skipped == 0 }

// Close closes the sources.
func (l *Listing) Close() {
	for _, root := range l.roots {
		root.Close()
	}
}

// dropUnchanged removes a source's directories that have no listed entries. It keeps the directories that the program
// created and left empty. An unchanged directory can appear, for example, because an overlay copies up an image's
// directory when a cache is created or a file is deleted in it.
func (l *Listing) dropUnchanged(s Source) {
	occupied := make(map[string]bool)
	emptied := make(map[string]bool)
	for _, e := range slices.Backward(l.Entries) {
		droppable := s.Baseline.Has(e.path) || e.hasOmitted || emptied[e.Name] || s.Omit != nil
		if droppable && e.root == s.Root && e.Type.IsDir() && !occupied[e.Name] {
			delete(l.byName, e.Name)
			emptied[path.Dir(e.Name)] = true
		} else {
			occupied[path.Dir(e.Name)] = true
		}
	}
}

// skipLinksToUnchanged removes the links that would dangle because the baseline omits their targets. In entries, each
// link must come after the links that its target passes through.
func (l *Listing) skipLinksToUnchanged(s Source, entries []*Entry, links pendingLinks) {
	for _, e := range entries {
		to := links.resolveParents(path.Join(path.Dir(e.path), links.targets[e.path]))
		_, err := s.Root.Lstat(to)
		if l.byName[e.Name] == e && to != "." && (s.Baseline.Omits(s.Root, to) || err == nil && l.byName[links.mergedName(to)] == nil) {
			l.Skip(e.path, errLinkOmitted)
			delete(l.byName, e.Name)
		}
	}
}

// ReadDir returns the entries of a directory, sorted by name. Unlike fs.ReadDir, it accepts names that are not UTF-8.
func ReadDir(dir *os.Root, name string) ([]fs.DirEntry, error) {
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // do not block, because the directory may have become a FIFO
	if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(0)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

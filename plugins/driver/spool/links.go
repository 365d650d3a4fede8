package spool

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// maxHops is Linux's limit on the symbolic links in one path.
const maxHops = 40

// ResolveLinks replaces each symbolic link that would dangle in the registered run's output with hard links to its
// target, if the target is in the lane. A link to one of the program's input directories is not followed. The run's
// processes must have ended.
func ResolveLinks(alloc allocdir.Dir) error {
	r, err := readRun(alloc.CurrentRun())
	if alloc == "" || errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var dirs laneDirs
	for _, d := range r.Dirs {
		if root, err := taskdir.Open(d.Base, d.Name); err == nil {
			defer root.Close()
			dirs = append(dirs, &openDir{d, root})
		}
	}
	var errs []error
	var links []location
	for _, d := range dirs {
		if d.Kind == taskdir.KindCheckpoint {
			errs = append(errs, d.removeWithheld())
		}
		if d.Delivered() {
			links = append(links, d.links()...)
		}
	}
	var shortcuts []location
	for _, link := range links {
		if dirs.isShortcut(link) {
			shortcuts = append(shortcuts, link)
		} else {
			errs = append(errs, dirs.resolve(link))
		}
	}
	for _, link := range shortcuts { // last, because other links may lead through them
		errs = append(errs, link.dir.root.Remove(link.name))
	}
	return errors.Join(errs...)
}

type openDir struct {
	taskdir.OutputDir
	root *os.Root
}

// removeWithheld deletes the entries that must not leave the node, because a final checkpoint omits nothing.
func (d *openDir) removeWithheld() error {
	var errs []error
	// The upload reports a directory that cannot be read.
	_ = dirtar.Walk(d.root, func(name string, _ fs.DirEntry) (bool, error) {
		info, err := d.root.Lstat(name)
		if err != nil || !d.Baseline.Withholds(info) {
			return true, nil
		}
		errs = append(errs, d.root.RemoveAll(name))
		return false, nil
	})
	return errors.Join(errs...)
}

// laneDirs are all the directories that a link may lead to.
type laneDirs []*openDir

// location is an entry in one of the laneDirs.
type location struct {
	dir  *openDir
	name string
}

func (p location) path() string { return filepath.Join(p.dir.Base, p.dir.Name, p.name) }

func (p location) child(name string) location { return location{p.dir, filepath.Join(p.name, name)} }

func (d *openDir) links() []location {
	var links []location
	// The upload reports a directory that cannot be read.
	_ = dirtar.Walk(d.root, func(name string, entry fs.DirEntry) (bool, error) {
		if entry.Type().IsRegular() || d.Baseline.Omits(d.root, name) {
			return false, nil
		}
		if entry.Type() == fs.ModeSymlink {
			links = append(links, location{d, name})
		}
		return true, nil
	})
	return links
}

// isShortcut reports whether a link leads to the top of another delivered directory, which has no name in the merged output.
func (dirs laneDirs) isShortcut(link location) bool {
	target, _, found := dirs.follow(link)
	return found && target.name == "." && target.dir != link.dir && target.dir.Delivered()
}

// resolve replaces a link with its target. It leaves the link unchanged if it cannot or need not be followed. The
// upload then keeps or reports the link.
func (dirs laneDirs) resolve(link location) error {
	target, leavesDir, found := dirs.follow(link)
	if !found {
		return nil
	}
	linkInfo, linkErr := link.dir.root.Lstat(link.name)
	info, err := target.dir.root.Lstat(target.name)
	if linkErr != nil || err != nil {
		return nil
	}
	cached := target.dir.Kind == taskdir.KindScratch || target.dir.Baseline.InCache(target.dir.root, target.name)
	staysValid := !leavesDir && !cached && !target.dir.Baseline.Omits(target.dir.root, target.name)
	isParent := strings.HasPrefix(link.path(), target.path()+"/")
	isWritten := target.dir.Delivered() && !target.dir.Baseline.Has(target.name)
	if staysValid || isParent || info.IsDir() && !cached && !isWritten {
		return nil
	}
	return dirs.replaceLink(link, target, ownerUID(linkInfo))
}

// follow returns the target of a symbolic link. leavesDir is true if the path to the target leaves the link's directory.
func (dirs laneDirs) follow(link location) (current location, leavesDir, found bool) {
	current = link
	for range maxHops {
		first, rest, isLink := firstLink(current)
		if !isLink {
			return current, leavesDir, true
		}
		target, err := current.dir.root.Readlink(first)
		if err != nil {
			break
		}
		parent := location{current.dir, filepath.Dir(first)}
		current, found = dirs.locateFrom(parent, filepath.Join(target, rest), link.dir)
		if !found {
			break
		}
		leavesDir = leavesDir || current.dir != link.dir
	}
	return location{}, false, false
}

// locateFrom finds the target of a link in parent. A relative target may be relative to any path at which the program
// saw parent.
func (dirs laneDirs) locateFrom(parent location, target string, linkDir *openDir) (location, bool) {
	if filepath.IsAbs(target) {
		return dirs.locate(target, linkDir)
	}
	for _, top := range parent.dir.Paths {
		if current, found := dirs.locate(filepath.Join(top, parent.name, target), linkDir); found {
			return current, true
		}
	}
	return location{}, false
}

// firstLink splits a name at its first element that is a link.
func firstLink(p location) (link, rest string, found bool) {
	elements := strings.Split(p.name, "/")
	for i := range elements {
		link = filepath.Join(elements[:i+1]...)
		if info, err := p.dir.root.Lstat(link); err == nil && info.Mode().Type() == fs.ModeSymlink {
			return link, filepath.Join(elements[i+1:]...), true
		}
	}
	return "", "", false
}

// locate finds an absolute path in the innermost directory that contains it and does not exclude it. Different ranks
// see different directories at the same path, so the link's own directory takes precedence.
func (dirs laneDirs) locate(path string, linkDir *openDir) (best location, found bool) {
	longest := 0
	for _, d := range append(laneDirs{linkDir}, dirs...) {
		for _, top := range d.Paths {
			name, err := filepath.Rel(top, path)
			if err != nil || !filepath.IsLocal(name) || len(top) <= longest || d.Baseline.Excludes(name) {
				continue
			}
			if _, err := d.root.Lstat(name); !errors.Is(err, fs.ErrNotExist) { // any other error means that the path leads through a link
				best = location{d, name}
				longest = len(top)
			}
		}
	}
	return best, longest > 0
}

// replaceLink puts hard links to the target's files in the link's place.
func (dirs laneDirs) replaceLink(link, target location, linkOwner int) error {
	staged := location{link.dir, filepath.Join(filepath.Dir(link.name), ".gangd-"+rand.Text())}
	linked, err := dirs.hardLink(target, staged, linkOwner)
	if err == nil && linked {
		err = link.dir.root.Remove(link.name)
	}
	if err == nil && linked {
		return link.dir.root.Rename(staged.name, link.name)
	}
	return errors.Join(err, link.dir.root.RemoveAll(staged.name))
}

// hardLink links a file, or the entries of a directory. It skips root's files unless the symbolic link belonged to
// root, because the ranks may be unable to read them. It also skips files on other file systems, such as volumes and
// secrets.
func (dirs laneDirs) hardLink(from, to location, linkOwner int) (linked bool, err error) {
	info, err := from.dir.root.Lstat(from.name)
	if err != nil || ownerUID(info) == 0 && linkOwner != 0 || from.dir.Baseline.Excludes(from.name) {
		return false, err
	}
	if to.dir.Baseline.Withholds(info) {
		return false, nil
	}
	if info.IsDir() {
		return true, dirs.hardLinkDir(from, to, linkOwner)
	}
	// A hard link would change the ctime of an input file, which would then count as written.
	isGiven := from.dir.Kind != taskdir.KindCheckpoint && from.dir.Baseline.Has(from.name) && from.dir.Baseline.Omits(from.dir.root, from.name)
	if isGiven && copyFile(from.dir.root, from.name, to.dir.root, to.name) == nil {
		return true, nil
	}
	source, err := from.dir.root.Open(filepath.Dir(from.name))
	if err != nil {
		return false, err
	}
	defer source.Close()
	destination, err := to.dir.root.Open(filepath.Dir(to.name))
	if err != nil {
		return false, err
	}
	defer destination.Close()
	err = unix.Linkat(int(source.Fd()), filepath.Base(from.name), int(destination.Fd()), filepath.Base(to.name), 0)
	if errors.Is(err, unix.EXDEV) {
		return false, nil
	} else if err != nil {
		return false, os.NewSyscallError("link "+from.name, err)
	}
	created, err := to.dir.root.Lstat(to.name)
	if err == nil && !os.SameFile(info, created) {
		err = fmt.Errorf("%s was replaced while it was linked", from.name)
	}
	return err == nil, err
}

func (dirs laneDirs) hardLinkDir(from, to location, linkOwner int) error {
	entries, err := dirtar.ReadDir(from.dir.root, from.name)
	if err != nil {
		return err
	}
	if err := to.dir.root.Mkdir(to.name, 0o755); err != nil {
		return err
	}
	if err := to.dir.root.Lchown(to.name, linkOwner, -1); err != nil { // a baseline omits entries that belong to root
		return err
	}
	for _, entry := range entries {
		source := dirs.fileBehind(from.child(entry.Name()))
		if _, err := dirs.hardLink(source, to.child(entry.Name()), linkOwner); err != nil {
			return err
		}
	}
	return nil
}

// fileBehind returns the regular file to which a link leads, as in a snapshot of Hugging Face's cache, and otherwise p.
func (dirs laneDirs) fileBehind(p location) location {
	target, _, found := dirs.follow(p)
	if !found {
		return p
	}
	if info, err := target.dir.root.Lstat(target.name); err != nil || !info.Mode().IsRegular() {
		return p
	}
	return target
}

func ownerUID(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

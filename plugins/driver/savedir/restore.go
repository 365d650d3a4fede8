package savedir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

// Restore completes the member's directories once the plan's downloads are in root. It passes
// each path to chown, parents last, so that the new owner cannot interfere.
func (m Member) Restore(root *os.Root, p Plan, chown func(name string) error) error {
	for _, dir := range m.Dirs() {
		if err := createEntries(root, dir, p.placements[dir]); err != nil {
			return fmt.Errorf("restore the checkpoint of rank %d: %w", dir, err)
		}
	}
	for _, dir := range m.Dirs() {
		if err := errors.Join(setAttributes(root, dir, p.placements[dir]), chownAll(root, ParentName(dir), chown)); err != nil {
			return fmt.Errorf("restore the checkpoint of rank %d: %w", dir, err)
		}
	}
	return nil
}

func createEntries(root *os.Root, dir int, placements []placement) error {
	for _, p := range placements {
		name := pathOf(dir, p.Path)
		err := root.MkdirAll(path.Dir(name), 0o755)
		switch {
		case err != nil || p.source == name:
		case p.Mode.IsDir():
			err = root.MkdirAll(name, 0o755)
		case p.Mode.IsRegular():
			err = root.Link(p.source, name)
		default:
			err = root.Symlink(p.Target, name)
		}
		if err != nil {
			return err
		}
	}
	return root.MkdirAll(pathOf(dir, "."), 0o755)
}

// setAttributes restores the attributes of a directory's entries. It handles children before their parents, which may
// be read-only.
func setAttributes(root *os.Root, dir int, placements []placement) error {
	for _, p := range slices.Backward(placements) {
		name := pathOf(dir, p.Path)
		modified := time.Unix(0, p.Modified)
		var err error
		if p.Mode.IsDir() || p.Mode.IsRegular() {
			err = errors.Join(root.Chtimes(name, modified, modified), root.Chmod(name, p.Mode.Perm()))
		} else {
			err = setLinkTime(root, name, modified)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setLinkTime sets the times of a symbolic link itself, which os.Root cannot.
func setLinkTime(root *os.Root, name string, modified time.Time) error {
	dir, err := root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	at := unix.NsecToTimespec(modified.UnixNano())
	return unix.UtimesNanoAt(int(dir.Fd()), path.Base(name), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
}

func chownAll(root *os.Root, dir string, chown func(name string) error) error {
	var names []string
	err := fs.WalkDir(root.FS(), dir, func(name string, _ fs.DirEntry, err error) error {
		names = append(names, name)
		return err
	})
	for _, name := range slices.Backward(names) {
		if err == nil {
			err = chown(name)
		}
	}
	return err
}

// Copy copies the checkpoint directory in from to root, and returns the plan with which
// Restore completes it. The member must have one directory.
func (m Member) Copy(ctx context.Context, from, root *os.Root) (Plan, error) {
	files, err := list(from.FS(), false)
	if err != nil {
		return Plan{}, err
	}
	tree := checkpoint.Tree{Merged: true}
	for name, v := range files {
		f := checkpoint.File{Path: name, Mode: v.mode, Modified: v.modified, Inode: v.file.Inode, Seen: 1, Content: checkpoint.Content{Bytes: v.bytes}}
		if v.mode.Type() == fs.ModeSymlink {
			f.Target, err = from.Readlink(path.Join(Base, name))
			if err != nil {
				return Plan{}, err
			}
		}
		tree.Files = append(tree.Files, f)
	}
	p, err := m.Plan([]checkpoint.Tree{tree}, time.Time{})
	for _, placed := range p.placements[m.First] {
		if err == nil && placed.source == pathOf(m.First, placed.Path) {
			err = copyFile(ctx, from, path.Join(Base, placed.Path), root, placed.source)
		}
	}
	return p, err
}

func copyFile(ctx context.Context, from *os.Root, source string, into *os.Root, name string) error {
	f, err := from.OpenFile(source, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if err != nil {
		return err
	}
	defer f.Close()
	return checkpoint.CopyFile(ctx, f, into, name)
}

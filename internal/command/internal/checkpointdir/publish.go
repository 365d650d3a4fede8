package checkpointdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// Publish builds the checkpoint's tree from fetched files, calls place to move it to the target, and deletes the
// staging directory. It omits and returns the symbolic links that could lead outside the target.
func (s *Staging) Publish(ctx context.Context, files []client.CheckpointFile, place func(tree string) error) (omitted []client.CheckpointFile, err error) {
	var kept []client.CheckpointFile
	for _, f := range files {
		f.Target = path.Clean(f.Target)
		if f.Type == client.FileSymlink && !dirtar.StaysInside(f.Path, f.Target) {
			omitted = append(omitted, f)
		} else {
			kept = append(kept, f)
		}
	}
	if err := s.root.Mkdir(treeName, 0o777); err != nil {
		return nil, err
	}
	tree, err := s.root.Stat(treeName)
	if err != nil {
		return nil, err
	}
	b := builder{Staging: s, ctx: ctx, allowedPerm: tree.Mode().Perm(), linkedDigests: make(map[string]bool), regularPaths: make(map[string]bool)}
	// All directories exist before any link does, so nothing is written through a link.
	for _, pass := range []func(string, client.CheckpointFile) error{b.makeParents, b.create, b.setAttributes} {
		for _, f := range kept {
			if err := pass(path.Join(treeName, f.Path), f); err != nil {
				return nil, fmt.Errorf("write %q: %w", f.Path, err)
			}
		}
	}
	if err := place(filepath.Join(s.Path(), treeName)); err != nil {
		return nil, err
	}
	_ = os.RemoveAll(s.Path()) // the target is complete either way
	return omitted, nil
}

// builder creates the checkpoint's directory tree from the staged files. Its methods take an entry of the checkpoint,
// and the entry's name in the staging directory.
type builder struct {
	*Staging
	ctx context.Context
	// allowedPerm holds the permission bits that the umask does not clear.
	allowedPerm fs.FileMode
	// linkedDigests holds the digests of the staged files that are already linked into the tree. regularPaths holds
	// the paths of the tree's regular files.
	linkedDigests, regularPaths map[string]bool
}

func (b builder) makeParents(name string, f client.CheckpointFile) error {
	if !fs.ValidPath(f.Path) || f.Path == "." {
		return errors.New("the path must be relative and clean")
	}
	if f.Type != client.FileDirectory {
		name = path.Dir(name)
	}
	return b.root.MkdirAll(name, 0o755)
}

func (b builder) create(name string, f client.CheckpointFile) error {
	switch {
	case f.Type == client.FileDirectory:
		return nil
	case f.Type == client.FileSymlink:
		return b.root.Symlink(f.Target, name)
	case f.Type == client.FileHardLink && b.regularPaths[f.Target]:
		return b.link(path.Join(treeName, f.Target), name)
	case f.Type != client.FileRegular:
		return fmt.Errorf("invalid entry of type %q", f.Type)
	}
	b.regularPaths[f.Path] = true
	if b.linkedDigests[f.SHA256] {
		return b.copy(f.SHA256, name) // equal files stay separate files
	}
	b.linkedDigests[f.SHA256] = true
	return b.link(f.SHA256, name)
}

// link creates a hard link, or a copy on a file system without hard links.
func (b builder) link(source, name string) error {
	if b.root.Link(source, name) == nil {
		return nil
	}
	return b.copy(source, name)
}

func (b builder) copy(source, name string) error {
	from, err := b.root.Open(source)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := b.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, meteredFile{b.ctx, from, &b.doneBytes})
	return errors.Join(err, to.Sync(), to.Close())
}

func (b builder) setAttributes(name string, f client.CheckpointFile) error {
	at := unix.NsecToTimespec(f.Modified)
	err := unix.UtimesNanoAt(int(b.lock.Fd()), name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
	if err != nil || f.Type == client.FileSymlink {
		return err
	}
	mode := fs.FileMode(f.Mode) & b.allowedPerm
	if f.Type == client.FileDirectory {
		mode |= 0o700 // otherwise an interrupted tree could not be deleted
	}
	return b.root.Chmod(name, mode)
}

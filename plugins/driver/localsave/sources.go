package localsave

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/allocdir"
)

// Sources holds the files of a gang's sets, for one restore. It uses the lane's own hard links, so the sets may be
// uploaded or deleted meanwhile. The zero value has no files.
type Sources struct {
	dir   string
	saves []*Save
	byID  map[string]*source
	// usedInodes holds the inodes that the restore has used. A program may overwrite any file, so no two restored files
	// may share an inode.
	usedInodes map[uint64]bool
}

type source struct {
	linkedFile
	// unguarded is true if a program could change the file before its upload. The program then gets a copy.
	unguarded bool
}

// Gather links the sets in dirs into an allocation. It omits sets that it cannot read, or that predate a reboot.
func Gather(alloc allocdir.Dir, dirs []string) *Sources {
	s := &Sources{dir: alloc.RestoreDir(), byID: make(map[string]*source), usedInodes: make(map[uint64]bool)}
	s.Close() // a killed keeper may have left links behind
	for n, dir := range dirs {
		linkDir := filepath.Join(s.dir, strconv.Itoa(n))
		if alloc.LinkIn(dir, linkDir) != nil {
			continue
		}
		set, err := Open(linkDir)
		if err != nil || !set.IsFromCurrentBoot() {
			continue
		}
		s.add(set)
	}
	return s
}

func (s *Sources) add(set *Set) {
	if set.Save != nil {
		s.saves = append(s.saves, set.Save)
	}
	for i, f := range set.Files {
		file := &source{linkedFile: set.linkedFileAt(i), unguarded: f.needsUpload() && i >= maxGuardedFiles}
		if !file.isIntact() {
			continue
		}
		for _, id := range f.IDs {
			s.byID[id] = file
		}
	}
}

// Save returns the local save whose manifest has the given key, or nil.
func (s *Sources) Save(key string) *Save {
	for _, save := range s.saves {
		if save.Point.Key() == key {
			return save
		}
	}
	return nil
}

// Link links the files that the node has to their paths in the directory into, and returns the other files. It links
// a file only once, and only if it already belongs to owner, the owner of all restored files.
func (s *Sources) Link(files []checkpoint.File, into *os.Root, owner int) (others []checkpoint.File) {
	for _, f := range files {
		if file := s.byID[f.SHA256]; file == nil || !s.link(file, into, f.Path, owner) {
			others = append(others, f)
		}
	}
	return others
}

// link links one file, and reports whether it succeeded.
func (s *Sources) link(file *source, into *os.Root, name string, owner int) bool {
	info, err := os.Lstat(file.path)
	if err != nil || file.unguarded || ownerOf(info) != owner {
		return false
	}
	inode := info.Sys().(*syscall.Stat_t).Ino
	if s.usedInodes[inode] || into.MkdirAll(path.Dir(name), 0o755) != nil {
		return false
	}
	parent, err := into.Open(path.Dir(name))
	if err != nil {
		return false
	}
	defer parent.Close()
	s.usedInodes[inode] = unix.Linkat(unix.AT_FDCWD, file.path, int(parent.Fd()), path.Base(name), 0) == nil
	return s.usedInodes[inode]
}

// Copy copies the files that the node has to their paths in the directory into, and returns the files that the node lacks.
func (s *Sources) Copy(ctx context.Context, files []checkpoint.File, into *os.Root) (lacking []checkpoint.File, err error) {
	for _, f := range files {
		file := s.byID[f.SHA256]
		if file == nil {
			lacking = append(lacking, f)
			continue
		}
		open, err := os.Open(file.path)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(checkpoint.CopyFile(ctx, open, into, f.Path), open.Close()); err != nil {
			return nil, err
		}
	}
	return lacking, nil
}

// Close removes the lane's links.
func (s *Sources) Close() {
	if s.dir != "" {
		_ = os.RemoveAll(s.dir) // the end of the lane removes what remains
	}
}

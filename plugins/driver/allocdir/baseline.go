package allocdir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// maxBaselineEntries limits the number of files, such as a template's artifacts, that are compared after each run.
const maxBaselineEntries = 10000

// Baseline records the state of an allocation directory as Nomad prepared it, so that it can be restored between gangs.
type Baseline struct {
	dir     Dir
	opaque  []string // paths whose content is neither compared nor deleted
	entries map[string]fileState
}

// fileState holds the metadata that changes whenever a file changes. For a directory, it does not change when entries
// are added or removed.
type fileState struct {
	device, inode  uint64
	mode, uid, gid uint32
	ctime          unix.Timespec
	attributeBytes int
}

func stateOf(path string) (s fileState, err error) {
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err != nil {
		return s, &fs.PathError{Op: "lstat", Path: path, Err: err}
	}
	s = (fileState{device: stat.Dev, inode: stat.Ino, mode: stat.Mode, uid: stat.Uid, gid: stat.Gid})
	if s.isDir() {
		s.attributeBytes, _ = unix.Llistxattr(path, nil) // some file systems have no extended attributes
	} else {
		s.ctime = stat.Ctim
	}
	return s, nil
}

func (s fileState) isDir() bool { return s.mode&unix.S_IFMT == unix.S_IFDIR }

// NewBaseline records the directory's current state. It must be called before the lane's first process starts.
// volumes are the paths of the task's mounts.
func (d Dir) NewBaseline(task string, volumes []string) (*Baseline, error) {
	if d == "" {
		return nil, errors.New("the task has no allocation directory")
	}
	top := filepath.Clean(string(d))
	opaque := append(volumes, d.Logs(), d.join(privateName), d.join(task, secretsName, nomadSecretsName))
	b := &Baseline{dir: Dir(top), opaque: opaque, entries: make(map[string]fileState)}
	return b, filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		switch opaque := slices.Contains(b.opaque, path); {
		case err != nil, path == top, opaque && !entry.IsDir():
			return err
		case opaque:
			return fs.SkipDir
		case len(b.entries) == maxBaselineEntries:
			return fmt.Errorf("the template has more than %d files", maxBaselineEntries)
		case entry.IsDir() && (filepath.Dir(path) != d.join(task) || !slices.Contains(tmpfsNames, entry.Name())):
			if mounted, err := mountinfo.Mounted(path); mounted || err != nil { // the lane must not delete the files of a mount
				return cmp.Or(err, fmt.Errorf("%s is an unknown mount point", path))
			}
		}
		b.entries[path], err = stateOf(path)
		return err
	})
}

// Restore deletes everything that was added since NewBaseline, and fails if anything else has changed. The lane must
// have no processes.
func (b *Baseline) Restore() error {
	for path, want := range b.entries {
		if have, _ := stateOf(path); have != want {
			return fmt.Errorf("%s has changed", path[len(b.dir)+1:])
		}
	}
	top, err := os.Open(string(b.dir))
	if err != nil {
		return err
	}
	defer top.Close()
	private := filepath.Join(string(b.dir), privateName)
	return cmp.Or(b.prune(top, string(b.dir)), RemoveAll(private, tempName), RemoveAll(private, containersName))
}

// prune deletes the entries below dir that are not in the baseline. It follows no symbolic links, because the user's
// processes in other lanes may still reach the directory.
func (b *Baseline) prune(dir *os.File, path string) error {
	for {
		names, err := dir.Readdirnames(namesPerRead)
		for _, name := range names {
			err = cmp.Or(err, b.pruneEntry(dir, filepath.Join(path, name)))
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (b *Baseline) pruneEntry(parent *os.File, path string) error {
	state, known := b.entries[path]
	if !known && !slices.Contains(b.opaque, path) {
		return remove(parent, filepath.Base(path))
	} else if !state.isDir() {
		return nil
	}
	dir, err := openChild(parent, filepath.Base(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil || stat.Dev != state.device || stat.Ino != state.inode {
		return fmt.Errorf("%s was replaced", filepath.Base(path))
	}
	return b.prune(dir, path)
}

package savedir

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	// fullBytes is the amount of free space below which the disk counts as full, and a write has probably failed.
	fullBytes = 1 << 20
	// blockBytes is a divisor of every file system's block size.
	blockBytes = 512
	// inlineBytes is how much data a file may store in its inode, without blocks.
	inlineBytes = 4096
)

// ErrDiskFull is wrapped if the file system of a checkpoint directory has no space left.
var ErrDiskFull = errors.New("the disk of GANGD_CHECKPOINT_DIR is full")

// freeBytes returns the space that the owner of dir can use.
func freeBytes(dir *os.Root) (int64, error) {
	f, err := dir.Open(".")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var fs syscall.Statfs_t
	var stat syscall.Stat_t
	err = errors.Join(syscall.Fstatfs(int(f.Fd()), &fs), syscall.Fstat(int(f.Fd()), &stat))
	switch {
	case err != nil || fs.Blocks == 0: // some FUSE file systems report no size
		return math.MaxInt64, err
	case fs.Files > 0 && fs.Ffree == 0:
		return 0, nil
	case stat.Uid == 0:
		return int64(fs.Bfree) * int64(fs.Bsize), nil
	}
	return int64(fs.Bavail) * int64(fs.Bsize), nil
}

// markTruncated marks the files of the current burst that a full disk may have truncated: those that end at a block
// boundary or have holes. It runs during scans, because another task may free the space before the snapshot.
func (d *Dir) markTruncated() {
	if d.Parent == nil {
		return
	}
	free, err := freeBytes(d.Parent)
	if err != nil || free >= fullBytes {
		return
	}
	for _, name := range d.changedSince(d.burst - 1) {
		e := d.entries[name]
		if e.bytes%blockBytes == 0 || e.mode.IsRegular() && d.hasHoles(name, e.bytes) {
			e.diskFullBurst = d.burst
		}
	}
}

// hasHoles detects a failed write into a file whose size was set beforehand.
func (d *Dir) hasHoles(name string, size int64) bool {
	f, err := d.Parent.OpenFile(path.Join(Base, name), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var fs unix.Statfs_t
	var stat unix.Stat_t
	// NFS and FUSE may lack SEEK_HOLE, so the block count is checked there. On other file systems, that check would
	// mistake compression for holes.
	if unix.Fstatfs(int(f.Fd()), &fs) == nil && (fs.Type == unix.NFS_SUPER_MAGIC || fs.Type == unix.FUSE_SUPER_MAGIC) &&
		unix.Fstat(int(f.Fd()), &stat) == nil && size > stat.Blocks*blockBytes+inlineBytes {
		return true
	}
	hole, err := f.Seek(0, unix.SEEK_HOLE)
	return err == nil && hole < size
}

// checkNotFull fails if a write of the latest save has probably failed.
func (d *Dir) checkNotFull() error {
	free, err := freeBytes(d.Parent)
	if err == nil && free < fullBytes {
		return fmt.Errorf("%w, so the new files may be truncated; keep fewer checkpoints", ErrDiskFull)
	}
	for _, s := range d.series {
		for _, name := range s.current { // a truncated file blocks saves until it is written again, or has a successor
			if e := d.entries[name]; e != nil && e.diskFullBurst > 0 && e.diskFullBurst == e.burst {
				return fmt.Errorf("%s may be truncated, because it was written while the disk was full; write it again or delete it", name)
			}
		}
	}
	return err
}

// CheckSpace fails if the files do not fit into dir.
func CheckSpace(dir *os.Root, files []checkpoint.File) error {
	var needed int64
	for _, f := range files {
		needed += f.Bytes
	}
	free, err := freeBytes(dir)
	if err == nil && free < needed {
		return fmt.Errorf("%w: the checkpoint needs %d MiB, and %d MiB are free", ErrDiskFull, needed>>20, free>>20)
	}
	return err
}

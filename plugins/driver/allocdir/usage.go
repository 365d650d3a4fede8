package allocdir

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// maxMeasuredDepth bounds the directories that Measure holds open.
const maxMeasuredDepth = 256

// Space is an amount of a file system.
type Space struct {
	Bytes  int64 `json:"bytes"`
	Inodes int64 `json:"inodes"`
}

// Measure returns the space that the files below dir occupy, plus that of the deleted files on its
// file system that the processes hold open. It follows no symbolic links, and enters no mount points.
// The result is a lower bound: it omits what cannot be read, and what remains when ctx ends.
func Measure(ctx context.Context, dir string, pids []int) Space {
	top, err := os.Open(dir)
	if err != nil {
		return Space{}
	}
	defer top.Close()
	root, err := statAt(top, ".", 0)
	if err != nil {
		return Space{}
	}
	m := meter{root: root, seen: make(map[uint64]bool)}
	for _, pid := range pids {
		m.addDeleted(pid)
	}
	m.addTree(ctx, top, 1)
	return m.total
}

type meter struct {
	root  unix.Statx_t
	total Space
	seen  map[uint64]bool // the inodes that may be met twice
}

// statAt uses cached attributes, so that a hung network file system does not block it.
func statAt(dir *os.File, name string, flags int) (s unix.Statx_t, err error) {
	err = unix.Statx(int(dir.Fd()), name, flags|unix.AT_STATX_DONT_SYNC|unix.AT_NO_AUTOMOUNT, unix.STATX_TYPE|unix.STATX_NLINK|unix.STATX_INO|unix.STATX_BLOCKS, &s)
	return s, err
}

func isDir(s unix.Statx_t) bool { return s.Mode&unix.S_IFMT == unix.S_IFDIR }

// add reports whether it counted the file.
func (m *meter) add(s unix.Statx_t) bool {
	if s.Dev_major != m.root.Dev_major || s.Dev_minor != m.root.Dev_minor || s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 || m.seen[s.Ino] {
		return false
	}
	if s.Nlink != 1 && !isDir(s) {
		m.seen[s.Ino] = true
	}
	m.total.Bytes += int64(s.Blocks) * 512
	m.total.Inodes++
	return true
}

func (m *meter) addTree(ctx context.Context, dir *os.File, depth int) {
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(namesPerRead)
		if err != nil {
			return
		}
		for _, name := range names {
			if s, err := statAt(dir, name, unix.AT_SYMLINK_NOFOLLOW); err != nil || !m.add(s) || !isDir(s) || depth == maxMeasuredDepth {
				continue
			}
			if child, err := openChild(dir, name); err == nil {
				m.addTree(ctx, child, depth+1)
				child.Close()
			}
		}
	}
}

func (m *meter) addDeleted(pid int) {
	fds, err := os.Open(filepath.Join("/proc", strconv.Itoa(pid), "fd"))
	if err != nil {
		return
	}
	defer fds.Close()
	names, _ := fds.Readdirnames(0)
	for _, name := range names {
		if s, err := statAt(fds, name, 0); err == nil && s.Nlink == 0 {
			m.add(s)
		}
	}
}

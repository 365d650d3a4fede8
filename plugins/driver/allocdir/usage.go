package allocdir

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// maxMeasuredDepth limits the number of directories that Measure holds open.
const maxMeasuredDepth = 256

// Space is an amount of disk space and inodes.
type Space struct {
	Bytes  int64 `json:"bytes"`
	Inodes int64 `json:"inodes"`
}

// Measure returns the space used by the files below dir, and by deleted files on the same file system that the given
// processes hold open. It follows no symbolic links, and enters no mount points. The result is a lower bound: it
// omits unreadable files, and files not yet visited when ctx ends.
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
	m := meter{seen: make(map[[2]uint64]bool), devices: append(containerDevices(pids), deviceOf(root))}
	for _, pid := range pids {
		m.addDeleted(pid)
	}
	m.addTree(ctx, top, 1)
	return m.total
}

type meter struct {
	devices []uint64
	total   Space
	seen    map[[2]uint64]bool // the device and inode of each file that may be found twice
}

// statAt calls statx with cached attributes, so that a hung network file system does not block it.
func statAt(dir *os.File, name string, flags int) (s unix.Statx_t, err error) {
	err = unix.Statx(int(dir.Fd()), name, flags|unix.AT_STATX_DONT_SYNC|unix.AT_NO_AUTOMOUNT, unix.STATX_TYPE|unix.STATX_NLINK|unix.STATX_INO|unix.STATX_BLOCKS, &s)
	return s, err
}

func deviceOf(s unix.Statx_t) uint64 { return unix.Mkdev(s.Dev_major, s.Dev_minor) }

// containerDevices returns the device numbers of the overlays that are the processes' root file systems. Those
// overlays write to the allocation directory.
func containerDevices(pids []int) (devices []uint64) {
	host, _ := statAt(nil, "/", 0)
	checked := map[uint64]bool{deviceOf(host): true}
	for _, pid := range pids {
		dir := filepath.Join("/proc", strconv.Itoa(pid))
		root, err := statAt(nil, dir+"/root", 0)
		if err != nil || checked[deviceOf(root)] {
			continue
		}
		table, _ := os.ReadFile(dir + "/mountinfo") // statfs would block on a hung network file system
		overlays, _ := mountinfo.GetMountsFromReader(bytes.NewReader(table), mountinfo.FSTypeFilter("overlay"))
		if slices.ContainsFunc(overlays, func(m *mountinfo.Info) bool { return m.Mountpoint == "/" }) {
			devices = append(devices, deviceOf(root))
			checked[deviceOf(root)] = true
		}
	}
	return devices
}

func isDir(s unix.Statx_t) bool { return s.Mode&unix.S_IFMT == unix.S_IFDIR }

// add adds a file to the total, and reports whether it counted the file.
func (m *meter) add(s unix.Statx_t) bool {
	id := [2]uint64{deviceOf(s), s.Ino}
	if !slices.Contains(m.devices, id[0]) || s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 || m.seen[id] {
		return false
	}
	if s.Nlink != 1 && !isDir(s) {
		m.seen[id] = true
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
			s, err := statAt(dir, name, unix.AT_SYMLINK_NOFOLLOW)
			if err != nil {
				continue
			}
			counted := m.add(s)
			if !counted || !isDir(s) || depth == maxMeasuredDepth {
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

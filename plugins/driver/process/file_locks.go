package process

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// FileLock is a lock taken with flock or fcntl, on a path as its holder sees it. The zero value means no lock.
type FileLock struct {
	Path      string
	Exclusive bool
}

var (
	mountLine = regexp.MustCompile(`(?m)^mnt_id:\s+(\d+)`)
	lockLine  = regexp.MustCompile(`(?m)^lock:.* ADVISORY +(READ|WRITE) `)
	// descriptionLock matches the locks that belong to an open file description, which a memory mapping keeps after
	// the descriptor is closed. OFD locks have no PID.
	descriptionLock = regexp.MustCompile(`(?m)^\d+: (?:FLOCK|OFDLCK) +ADVISORY +(READ|WRITE) (-?\d+) (\w+:\w+):(\d+) `)
	// deletedFile also matches the name under which an NFS client keeps an open file.
	deletedFile = regexp.MustCompile(` \(deleted\)$|/\.nfs[0-9a-f]+$`)

	localFileSystems = []string{"btrfs", "devtmpfs", "ext2", "ext3", "ext4", "f2fs", "fuse.fuse-overlayfs", "hugetlbfs", "overlay", "ramfs", "tmpfs", "xfs", "zfs"}
)

// ServesFiles reports whether this host runs an NFS or SMB server.
func ServesFiles() bool {
	if threads, err := os.ReadFile("/proc/fs/nfsd/threads"); err == nil && strings.TrimSpace(string(threads)) != "0" {
		return true
	}
	names, _ := filepath.Glob("/proc/[0-9]*/comm")
	return slices.ContainsFunc(names, func(path string) bool {
		name, _ := os.ReadFile(path)
		return slices.Contains([]string{"ganesha.nfsd\n", "ksmbd.mountd\n", "smbd\n"}, string(name))
	})
}

// FindLock returns a lock that the processes hold on a writable mount, preferably an exclusive one. Local file
// systems count only if withLocal is true. Processes that have ended or cannot be inspected hold none.
// It makes no request to a file server.
func FindLock(pids []int, withLocal bool) (found FileLock) {
	consider := func(lock FileLock, m mountinfo.Info) {
		private := slices.Contains(strings.Split(m.Options, ","), "ro") || !withLocal && slices.Contains(localFileSystems, m.FSType)
		if !private && !deletedFile.MatchString(lock.Path) && !found.Exclusive {
			found = lock
		}
	}
	hostLocks, _ := os.ReadFile("/proc/locks")
	mappable := descriptionLock.FindAllStringSubmatch(string(hostLocks), -1)
	for _, pid := range pids {
		descriptors, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fdinfo", pid))
		for _, fd := range descriptors {
			info := procFile(pid, "fdinfo/"+fd.Name())
			locks := lockLine.FindAllStringSubmatch(info, -1)
			id := mountLine.FindStringSubmatch(info)
			if locks == nil || id == nil {
				continue
			}
			if path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", pid, fd.Name())); err == nil {
				exclusive := slices.ContainsFunc(locks, func(l []string) bool { return l[1] == "WRITE" })
				consider(FileLock{path, exclusive}, findMount(pid, func(m *mountinfo.Info) bool { return strconv.Itoa(m.ID) == id[1] }))
			}
		}
		maps := procFile(pid, "maps")
		for _, l := range mappable {
			holder, _ := strconv.Atoi(l[2])
			_, rest, mapped := strings.Cut(maps, " "+l[3]+" "+l[4]+" ")
			if mapped && (holder <= 0 || slices.Contains(pids, holder)) {
				path, _, _ := strings.Cut(strings.TrimLeft(rest, " "), "\n")
				consider(FileLock{path, l[1] == "WRITE"}, findMount(pid, func(m *mountinfo.Info) bool {
					return fmt.Sprintf("%02x:%02x", m.Major, m.Minor) == l[3]
				}))
			}
		}
	}
	return found
}

// findMount returns a process's last matching mount, or the zero value. It also searches this
// process's table, because a file may have been opened before a chroot or in another namespace.
func findMount(pid int, match func(*mountinfo.Info) bool) mountinfo.Info {
	for _, pid := range []int{pid, os.Getpid()} {
		mounts, _ := mountinfo.GetMountsFromReader(strings.NewReader(procFile(pid, "mountinfo")), nil)
		for _, m := range slices.Backward(mounts) {
			if match(m) {
				return *m
			}
		}
	}
	return mountinfo.Info{}
}

package process

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// FileLock is a lock taken with flock or fcntl, on a path as its holder sees it. The zero value is none.
type FileLock struct {
	Path      string
	Exclusive bool
}

var (
	mountLine = regexp.MustCompile(`(?m)^mnt_id:\s+(\d+)`)
	lockLine  = regexp.MustCompile(`(?m)^lock:.* ADVISORY +(READ|WRITE) `)
	// deletedFile also matches the name under which an NFS client keeps an open file.
	deletedFile = regexp.MustCompile(` \(deleted\)$|/\.nfs[0-9a-f]+$`)

	localFileSystems = []string{"btrfs", "devtmpfs", "ext2", "ext3", "ext4", "f2fs", "fuse.fuse-overlayfs", "hugetlbfs", "overlay", "ramfs", "tmpfs", "xfs", "zfs"}
)

// ServesNFS reports whether the kernel's NFS server is running.
func ServesNFS() bool {
	threads, err := os.ReadFile("/proc/fs/nfsd/threads")
	return err == nil && strings.TrimSpace(string(threads)) != "0"
}

// FindLock returns a lock that the processes hold on a writable mount, preferably an exclusive one. Local file
// systems count only if withLocal is true. Processes that have ended or cannot be inspected hold none.
// It makes no request to a file server.
func FindLock(pids []int, withLocal bool) (found FileLock) {
	for _, pid := range pids {
		proc := fmt.Sprintf("/proc/%d/", pid)
		descriptors, _ := os.ReadDir(proc + "fdinfo")
		for _, fd := range descriptors {
			info, _ := os.ReadFile(proc + "fdinfo/" + fd.Name())
			locks := lockLine.FindAllStringSubmatch(string(info), -1)
			exclusive := slices.ContainsFunc(locks, func(l []string) bool { return l[1] == "WRITE" })
			if locks == nil || found.Path != "" && !exclusive {
				continue
			}
			m := cmp.Or(mountOf(proc, string(info)), mountOf("/proc/self/", string(info))) // it may predate a chroot or a namespace
			if slices.Contains(strings.Split(m.Options, ","), "ro") || !withLocal && slices.Contains(localFileSystems, m.FSType) {
				continue
			}
			if path, err := os.Readlink(proc + "fd/" + fd.Name()); err == nil && !deletedFile.MatchString(path) {
				if found = (FileLock{path, exclusive}); exclusive {
					return found
				}
			}
		}
	}
	return found
}

// mountOf returns the mount that a descriptor's fdinfo names, or the zero value.
func mountOf(proc, fdinfo string) mountinfo.Info {
	id := mountLine.FindStringSubmatch(fdinfo)
	table, err := os.Open(proc + "mountinfo")
	if err != nil {
		return mountinfo.Info{}
	}
	defer table.Close()
	mounts, _ := mountinfo.GetMountsFromReader(table, nil)
	for _, m := range mounts {
		if id != nil && strconv.Itoa(m.ID) == id[1] {
			return *m
		}
	}
	return mountinfo.Info{}
}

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

// FileLock is a lock taken with flock or fcntl. The zero value is none.
type FileLock struct {
	Path      string
	Exclusive bool
}

var (
	mountLine = regexp.MustCompile(`(?m)^mnt_id:\s+(\d+)`)
	lockLine  = regexp.MustCompile(`(?m)^lock:.* ADVISORY +(READ|WRITE) `)
	// deletedFile also matches the name under which an NFS client keeps an open file.
	deletedFile = regexp.MustCompile(` \(deleted\)$|/\.nfs[0-9a-f]+$`)
)

var localFileSystems = []string{"btrfs", "devtmpfs", "ext2", "ext3", "ext4", "f2fs", "hugetlbfs", "overlay", "ramfs", "tmpfs", "xfs", "zfs"}

// ServesNFS reports whether the kernel's NFS server is running.
func ServesNFS() bool {
	threads, err := os.ReadFile("/proc/fs/nfsd/threads")
	return err == nil && strings.TrimSpace(string(threads)) != "0"
}

// FindLock returns a lock that the processes hold below dir, preferably an exclusive one. Local file systems
// count only if withLocal is true. The processes may have other mount namespaces. Those that have ended or
// cannot be inspected hold none. It makes no request to a file server.
func FindLock(pids []int, dir string, withLocal bool) (found FileLock) {
	for _, pid := range pids {
		proc := fmt.Sprintf("/proc/%d/", pid)
		descriptors, _ := os.ReadDir(proc + "fdinfo")
		for _, fd := range descriptors {
			info, _ := os.ReadFile(proc + "fdinfo/" + fd.Name())
			locks, mount := lockLine.FindAllStringSubmatch(string(info), -1), mountLine.FindSubmatch(info)
			exclusive := slices.ContainsFunc(locks, func(l []string) bool { return l[1] == "WRITE" })
			if locks == nil || mount == nil || found.Path != "" && !exclusive {
				continue
			}
			mountID, _ := strconv.Atoi(string(mount[1]))
			for _, path := range ownPaths(proc, fd.Name(), mountID, withLocal) {
				if _, inside := relative(dir, path); inside && !deletedFile.MatchString(path) {
					found = FileLock{path, exclusive}
				}
			}
			if found.Exclusive {
				return found
			}
		}
	}
	return found
}

// ownPaths returns the paths at which this process sees a file that another has open.
func ownPaths(proc, fd string, mountID int, withLocal bool) (paths []string) {
	path, _ := os.Readlink(proc + "fd/" + fd)
	root, _ := os.Readlink(proc + "root") // the table's mount points are relative to it
	theirs := mountTable(proc)
	i := slices.IndexFunc(theirs, func(m *mountinfo.Info) bool { return m.ID == mountID })
	if i < 0 { // as for the mount that contains a chroot
		return []string{path}
	}
	if !withLocal && slices.Contains(localFileSystems, theirs[i].FSType) {
		return nil
	}
	name, inside := relative(filepath.Join(root, theirs[i].Mountpoint), path)
	if !inside {
		return []string{path}
	}
	for _, own := range mountTable("/proc/self/") {
		if rest, inside := relative(own.Root, filepath.Join(theirs[i].Root, name)); inside && own.Major == theirs[i].Major && own.Minor == theirs[i].Minor {
			paths = append(paths, filepath.Join(own.Mountpoint, rest))
		}
	}
	return paths
}

func mountTable(proc string) []*mountinfo.Info {
	f, err := os.Open(proc + "mountinfo")
	if err != nil {
		return nil
	}
	defer f.Close()
	mounts, _ := mountinfo.GetMountsFromReader(f, nil)
	return mounts
}

func relative(dir, path string) (name string, inside bool) {
	name, err := filepath.Rel(dir, path)
	return name, err == nil && filepath.IsLocal(name)
}

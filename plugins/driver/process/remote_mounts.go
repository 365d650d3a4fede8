package process

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
)

var (
	// systemDirs contain only kernel interfaces and boot partitions, some behind an automounter.
	systemDirs = []string{"/boot", "/dev", "/efi", "/proc", "/sys"}
	// pseudoFileSystems store no files. They also appear in chroots.
	pseudoFileSystems = []string{"binfmt_misc", "bpf", "cgroup", "cgroup2", "devpts", "fuse.lxcfs", "mqueue", "nsfs", "proc", "rpc_pipefs", "sysfs"}
)

// OnLocalDisks reports whether no writable mount above or below the paths can be a network file system.
func OnLocalDisks(paths ...string) bool {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return false
	}
	local := make(chan bool, 1)
	go func() { local <- onLocalDisks(mounts, paths) }()
	select {
	case result := <-local:
		return result
	case <-time.After(time.Second): // a symbolic link leads to an unreachable file server
		return false
	}
}

// RemoteMountsBelow lists the mount points in a directory that can be writable network file systems.
func RemoteMountsBelow(dir string) (points []string, err error) {
	mounts, err := mountinfo.GetMounts(nil)
	for _, m := range mounts {
		if isWithin(m.Mountpoint, dir) && mayBeRemote(m) && m.FSType != "autofs" {
			points = append(points, m.Mountpoint)
		}
	}
	return points, err
}

func onLocalDisks(mounts []*mountinfo.Info, paths []string) bool {
	remote := func(path string) bool {
		return slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool {
			return (isWithin(path, m.Mountpoint) || isWithin(m.Mountpoint, path)) && mayBeRemote(m)
		})
	}
	// Links are resolved last, because that needs the file server.
	return !slices.ContainsFunc(paths, remote) && !slices.ContainsFunc(paths, func(path string) bool {
		resolved, err := filepath.EvalSymlinks(path)
		return err != nil || remote(resolved)
	})
}

func mayBeRemote(m *mountinfo.Info) bool {
	return !slices.Contains(localFileSystems, m.FSType) && !slices.Contains(pseudoFileSystems, m.FSType) &&
		!slices.Contains(strings.Split(m.Options, ","), "ro") &&
		!slices.ContainsFunc(systemDirs, func(dir string) bool { return isWithin(m.Mountpoint, dir) })
}

func isWithin(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

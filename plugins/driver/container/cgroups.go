package container

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/opencontainers/cgroups"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

const cgroupDir = "/sys/fs/cgroup"

// cgroupView shows a container the lane's cgroups in place of the host's hierarchies, as Docker does. Programs such
// as Ray read their limits there. enter.c makes /proc/self/cgroup consistent with this view.
type cgroupView struct {
	groups []mount
	links  map[string]string // symbolic links to recreate, such as cpu -> cpu,cpuacct
}

// detachCgroups unmounts the host's hierarchies from the calling thread's mount namespace. If they were only covered,
// they would stay in a container's mountinfo, where Java uses the first mount of each. Only root can unmount them.
func detachCgroups() {
	for unix.Unmount(cgroupDir, unix.MNT_DETACH) == nil { // several mounts may be stacked
	}
}

// openCgroups opens the groups of this process, which are the lane's.
func openCgroups() (cgroupView, error) {
	view := cgroupView{links: make(map[string]string)}
	hierarchies, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup", "cgroup2"))
	if err != nil || len(hierarchies) == 0 {
		return view, err
	}
	paths, err := cgroups.ParseCgroupFile("/proc/self/cgroup")
	if err != nil {
		return view, err
	}
	sources := make(map[string]string) // keyed by the mount's target
	for _, h := range hierarchies {
		dir, found := ownGroup(h, paths)
		if found && (h.Mountpoint == cgroupDir || filepath.Dir(h.Mountpoint) == cgroupDir) {
			sources[h.Mountpoint] = dir
		}
	}
	var binds []Bind
	for _, target := range slices.Sorted(maps.Keys(sources)) {
		binds = append(binds, Bind{Source: sources[target], Target: target, ReadOnly: true})
	}
	entries, _ := os.ReadDir(cgroupDir)
	for _, entry := range entries {
		link := filepath.Join(cgroupDir, entry.Name())
		if target, err := os.Readlink(link); err == nil {
			view.links[link] = target
		}
	}
	view.groups, err = openSources(binds)
	return view, err
}

// ownGroup returns the directory of this process's group in a hierarchy. paths maps each controller to the process's group.
func ownGroup(hierarchy *mountinfo.Info, paths map[string]string) (dir string, found bool) {
	controllers := []string{""}
	if hierarchy.FSType == "cgroup" {
		controllers = strings.Split(hierarchy.VFSOptions, ",")
	}
	for _, controller := range controllers {
		relative, err := filepath.Rel(hierarchy.Root, paths[controller])
		if err == nil && filepath.IsLocal(relative) {
			dir = filepath.Join(hierarchy.Mountpoint, relative)
			return dir, exists(filepath.Join(dir, "cgroup.procs")) // another mount may cover the hierarchy
		}
	}
	return "", false
}

// install mounts the view. It must be called after /sys is mounted.
func (v cgroupView) install() error {
	if len(v.groups) == 0 || v.groups[0].Target == cgroupDir { // the host has only cgroup v2
		return attachAll(v.groups)
	}
	if err := unix.Mount("tmpfs", cgroupDir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=755"); err != nil {
		return fmt.Errorf("mount %s: %w", cgroupDir, err)
	}
	for link, target := range v.links {
		if err := os.Symlink(target, link); err != nil {
			return err
		}
	}
	if err := attachAll(v.groups); err != nil {
		return err
	}
	return process.MakeReadOnly(cgroupDir)
}

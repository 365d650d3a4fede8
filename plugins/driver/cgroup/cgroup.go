// Package cgroup confines the processes of a lane to Linux control groups, so that all of them can be found and
// killed. It also limits their memory, number and CPU, and the devices that they can open.
//
// It uses cgroup v2 if that is mounted, alone or alongside v1 (hybrid), and the kernel can start processes directly
// in a v2 group. Otherwise it uses v1's pids or freezer hierarchy. Each limit uses the version that has its
// controller.
//
// It uses parts of opencontainers/cgroups, but not that library's managers. They move a whole process after its
// start, use one version for all controllers, and thaw a group that is slow to freeze.
package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/opencontainers/cgroups"
	"golang.org/x/sys/unix"
)

// parentGroup is the name of the parent directory of all cgroups that gangd creates.
const parentGroup = "gangd"

// The cgroup modes of a host.
const (
	ModeUnified = "v2"
	ModeHybrid  = "hybrid"
	ModeLegacy  = "v1"
	ModeNone    = "none"
)

// Hierarchies holds the host's mounted cgroup file systems.
type Hierarchies struct {
	// v2 is the mount point of cgroup v2, or "".
	v2 string
	// v1 maps each v1 controller to the directory of this process's own cgroup. New groups are created below it, so
	// that its limits apply to them.
	v1 map[string]string
}

// Detect returns the cgroup hierarchies that are mounted on this host.
func Detect() Hierarchies {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return Hierarchies{}
	}
	ownGroups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return Hierarchies{}
	}
	return parse(visibleMounts(string(mounts)), string(ownGroups))
}

// visibleMounts returns a mount table without the cgroup mounts that another file system covers. Groups created there
// would be plain directories, and would limit nothing.
func visibleMounts(mounts string) (table string) {
	magics := map[string]int64{"cgroup": unix.CGROUP_SUPER_MAGIC, "cgroup2": unix.CGROUP2_SUPER_MAGIC}
	for line := range strings.Lines(mounts) {
		var stat unix.Statfs_t
		if f := strings.Fields(line); len(f) > 2 && magics[f[2]] != 0 && unix.Statfs(f[1], &stat) == nil && stat.Type == magics[f[2]] {
			table += line
		}
	}
	return table
}

// parse parses a mount table and this process's cgroup list, in the formats of proc(5) and cgroups(7).
func parse(mounts, ownGroups string) Hierarchies {
	paths := make(map[string]string)
	for line := range strings.Lines(ownGroups) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) == 3 {
			for controller := range strings.SplitSeq(parts[1], ",") {
				paths[controller] = parts[2]
			}
		}
	}
	h := Hierarchies{v1: make(map[string]string)}
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}
		switch mountPoint, kind := fields[1], fields[2]; kind {
		case "cgroup2":
			h.v2 = mountPoint
		case "cgroup":
			for option := range strings.SplitSeq(fields[3], ",") {
				if path, ok := paths[option]; ok && option != "" {
					h.v1[option] = filepath.Join(mountPoint, path)
				}
			}
		}
	}
	return h
}

// Mode returns the Mode constant for the mounted cgroup versions.
func (h Hierarchies) Mode() string {
	switch {
	case h.v2 != "" && len(h.v1) > 0:
		return ModeHybrid
	case h.v2 != "":
		return ModeUnified
	case len(h.v1) > 0:
		return ModeLegacy
	}
	return ModeNone
}

// Group holds the directories of one lane's cgroups. The zero Group confines nothing.
type Group struct {
	// V2 is the ranks' v2 group. It is below Nomad's group for the task, or else below Base. Keeper is the keeper's
	// group below Base, to which none of the ranks' limits apply.
	V2     string `json:"v2,omitempty"`
	Keeper string `json:"keeper,omitempty"`
	Base   string `json:"base,omitempty"`
	// V1 is the v1 pids group. It holds the ranks if there is no V2.
	V1 string `json:"v1,omitempty"`
	// Freezer is the v1 freezer group. It is set only if there is no V2.
	Freezer string `json:"freezer,omitempty"`
	// Memory is the group that limits memory. It may equal V2.
	Memory string `json:"memory,omitempty"`
	// Devices is the v1 group that limits devices. If it is empty, V2 can limit them instead.
	Devices string `json:"devices,omitempty"`
	// CPU and CPUSet are v1 groups. CPUSet belongs to Nomad, and is only joined.
	CPU    string `json:"cpu,omitempty"`
	CPUSet string `json:"cpuset,omitempty"`
}

// Create creates the cgroups of a lane. It skips whatever this host does not permit, and describes that in the error.
// The returned Group is usable even then.
func (h Hierarchies) Create(name string, l Limits) (Group, error) {
	var g Group
	var v2Err, pidsErr, freezerErr error
	if h.v2 != "" {
		v2Err = g.createV2(h.v2, name, l.Task)
	}
	if g.V2 == "" || h.v1["pids"] != "" {
		g.V1, pidsErr = h.makeV1("pids", name)
	}
	if g.V2 == "" {
		g.Freezer, freezerErr = h.makeV1("freezer", name)
	}
	if g.Freezer != "" && g.V1 != "" { // these two groups replace V2, as on a hybrid host before Linux 5.7
		v2Err = nil
	}
	g.Devices, _ = h.makeV1("devices", name) // AllowDevices reports a missing group
	err := g.applyLimits(h, name, l)
	return g, errors.Join(v2Err, pidsErr, freezerErr, err)
}

func (g *Group) createV2(mount, name, task string) error {
	if err := checkCloneIntoCgroup(); err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	base := filepath.Join(mount, parentGroup, name)
	created := Group{Base: base, Keeper: filepath.Join(base, "keeper"), V2: filepath.Join(base, "ranks")}
	if strings.HasPrefix(task, mount+"/") && read(task, "cgroup.type") != "" {
		created.V2 = filepath.Join(task, name)
	}
	_, keeperErr := makeGroup(created.Keeper)
	_, err := makeGroup(created.V2)
	err = cmp.Or(keeperErr, err)
	if err == nil {
		// Move the keeper out of the plugin's cgroup, so that it is not killed when the plugin's service stops.
		err = write(created.Keeper, "cgroup.procs", "0")
	}
	if err != nil {
		_ = created.Remove()
		return err
	}
	*g = created
	return nil
}

func (h Hierarchies) makeV1(controller, name string) (string, error) {
	if h.v1[controller] == "" {
		return "", fmt.Errorf("create cgroup: no hierarchy has the %s controller", controller)
	}
	return makeGroup(filepath.Join(h.v1[controller], parentGroup, name))
}

// makeGroup creates a cgroup and returns dir. On error it returns "".
func makeGroup(dir string) (string, error) {
	err := os.MkdirAll(dir, 0o755)
	if errors.Is(err, fs.ErrNotExist) { // the previous lane has just removed the parent directory
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", fmt.Errorf("create cgroup: %w", err)
	}
	return dir, nil
}

// Open opens the v2 group, so that the kernel can start a process in it (CLONE_INTO_CGROUP). It returns nil if there
// is no v2 group.
func (g Group) Open() (*os.File, error) {
	if g.V2 == "" {
		return nil, nil
	}
	dir, err := os.Open(g.V2)
	if err != nil {
		return nil, fmt.Errorf("open cgroup: %w", err)
	}
	return dir, nil
}

// JoinThread moves the calling thread, but not the rest of its process, into the v1 groups. Processes that the thread
// starts afterwards are in those groups. The thread must be locked to its goroutine (runtime.LockOSThread), and must
// not be the main thread, which represents the process.
func (g Group) JoinThread() error {
	for _, dir := range []string{g.V1, g.Memory, g.Devices, g.CPU, g.CPUSet} {
		if dir == "" || dir == g.V2 {
			continue
		}
		if err := write(dir, "tasks", "0"); err != nil {
			return fmt.Errorf("join cgroup: %w", err)
		}
	}
	return nil
}

// checkCloneIntoCgroup returns an error unless the kernel supports CLONE_INTO_CGROUP. It tries to start a process
// with an invalid cgroup descriptor, which such a kernel rejects with EBADF.
func checkCloneIntoCgroup() error {
	attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: math.MaxInt32}}
	if _, err := syscall.ForkExec("/", nil, attr); !errors.Is(err, syscall.EBADF) {
		return fmt.Errorf("cannot start a process in a v2 cgroup (requires Linux 5.7 or newer, and clone3 allowed by seccomp): %w", err)
	}
	return nil
}

// PIDs returns the processes in the group, and in any subgroups that container launchers have created. It omits the
// calling process, which may have a thread in the group to start the others.
func (g Group) PIDs() ([]int, error) {
	pids, err := cgroups.GetAllPids(cmp.Or(g.V2, g.V1, g.Freezer))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENODEV) { // these errors mean that the group was removed
		return nil, fmt.Errorf("list cgroup: %w", err)
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 || pid == os.Getpid() }), nil
}

// Kill sends SIGKILL to all processes in the group, and thaws it. Nothing can be started in it afterwards,
// because Linux 6.18 kills whatever is later started in a cgroup that was killed as a whole.
func (g Group) Kill() error {
	if write(g.V2, "cgroup.kill", "1") == nil { // since Linux 5.14
		return g.Thaw()
	}
	return g.KillEach()
}

// KillEach is like Kill, but the group can be used again. Processes that cgroup v1 has frozen die only when they are
// thawed. KillEach therefore thaws the group, but only after it has signalled every process, so that no process runs
// its own code again.
func (g Group) KillEach() error {
	killed := make(map[int]bool)
	for before := -1; before < len(killed); {
		before = len(killed)
		pids, err := g.PIDs()
		for _, pid := range pids {
			killed[pid] = true
			if killErr := syscall.Kill(pid, syscall.SIGKILL); killErr != nil && !errors.Is(killErr, syscall.ESRCH) {
				err = errors.Join(err, fmt.Errorf("kill process %d: %w", pid, killErr))
			}
		}
		if err != nil {
			return err
		}
	}
	return g.Thaw()
}

// Remove deletes the groups. It waits up to a second for the kernel to remove dead processes from them. It fails
// while a group still has a process or a thread, so a keeper's groups must be removed by another process after the
// keeper has exited.
func (g Group) Remove() error {
	for _, dir := range []string{g.V2, g.Base, g.V1, g.Freezer, g.Memory, g.Devices, g.CPU} {
		if err := cgroups.RemovePath(dir); err != nil {
			return fmt.Errorf("remove cgroup: %w", err)
		}
		if filepath.Base(filepath.Dir(dir)) == parentGroup {
			_ = os.Remove(filepath.Dir(dir)) // fails while other lanes have groups in it
		}
	}
	return nil
}

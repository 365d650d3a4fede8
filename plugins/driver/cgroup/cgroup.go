// Package cgroup holds the processes of a lane together in Linux control
// groups, so that none of them gets away, and limits their memory, number, CPU
// and the devices that they can open.
//
// Version 2 is used where it is mounted, beside version 1 too (hybrid), if the
// kernel can start processes in its groups; else version 1's pids or freezer
// hierarchy. Each limit uses whichever version has its controller.
//
// It uses parts of opencontainers/cgroups, but not its managers. They move a
// whole process after its start, use one version for all controllers, and thaw
// a group that is slow to freeze.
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

// parent is the directory of all our groups.
const parent = "gangd"

// Modes of a machine.
const (
	ModeUnified = "v2"
	ModeHybrid  = "hybrid"
	ModeLegacy  = "v1"
	ModeNone    = "none"
)

// Hierarchies are the machine's control group file systems.
type Hierarchies struct {
	// v2 is where version 2 is mounted, or "".
	v2 string
	// v1 has the directory of this process's own group by controller. Groups
	// are made below it, so that its limits hold for them.
	v1 map[string]string
}

// Detect reads what is mounted.
func Detect() Hierarchies {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return Hierarchies{}
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return Hierarchies{}
	}
	return parse(visible(string(mounts)), string(own))
}

// visible keeps the cgroup mounts that no other file system covers. Groups would be plain directories there, and limit nothing.
func visible(mounts string) (kept string) {
	magics := map[string]int64{"cgroup": unix.CGROUP_SUPER_MAGIC, "cgroup2": unix.CGROUP2_SUPER_MAGIC}
	for line := range strings.Lines(mounts) {
		var stat unix.Statfs_t
		if f := strings.Fields(line); len(f) > 2 && magics[f[2]] != 0 && unix.Statfs(f[1], &stat) == nil && stat.Type == magics[f[2]] {
			kept += line
		}
	}
	return kept
}

// parse takes the forms of proc(5) and cgroups(7).
func parse(mounts, own string) Hierarchies {
	paths := make(map[string]string)
	for line := range strings.Lines(own) {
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
		switch at, kind := fields[1], fields[2]; kind {
		case "cgroup2":
			h.v2 = at
		case "cgroup":
			for option := range strings.SplitSeq(fields[3], ",") {
				if path, ok := paths[option]; ok && option != "" {
					h.v1[option] = filepath.Join(at, path)
				}
			}
		}
	}
	return h
}

// Mode tells which versions there are.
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

// Group is the control groups of one lane, as directories. The zero Group
// holds nothing together.
type Group struct {
	// V2 holds the ranks, below Nomad's group for the task or else below Base.
	// Keeper, below Base, holds the keeper outside all of their limits.
	V2     string `json:"v2,omitempty"`
	Keeper string `json:"keeper,omitempty"`
	Base   string `json:"base,omitempty"`
	// V1 is version 1's pids group. It holds the ranks where there is no V2.
	V1 string `json:"v1,omitempty"`
	// Freezer is version 1's freezer, where there is no V2.
	Freezer string `json:"freezer,omitempty"`
	// Memory is the group that limits memory; it may be V2.
	Memory string `json:"memory,omitempty"`
	// Devices is the group of version 1 that limits devices; without it V2 can.
	Devices string `json:"devices,omitempty"`
	// CPU and CPUSet are of version 1. CPUSet belongs to Nomad, and is only joined.
	CPU    string `json:"cpu,omitempty"`
	CPUSet string `json:"cpuset,omitempty"`
}

// Create makes the groups of a lane. What this machine does not permit is left
// out and told of; the group then holds what it can.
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
	if g.Freezer != "" && g.V1 != "" { // they replace V2, as on a hybrid host before Linux 5.7
		v2Err = nil
	}
	g.Devices, _ = h.makeV1("devices", name) // AllowDevices tells where there is none
	err := g.limit(h, name, l)
	return g, errors.Join(v2Err, pidsErr, freezerErr, err)
}

func (g *Group) createV2(mount, name, task string) error {
	if err := canStartInV2(); err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	base := filepath.Join(mount, parent, name)
	made := Group{Base: base, Keeper: filepath.Join(base, "keeper"), V2: filepath.Join(base, "ranks")}
	if strings.HasPrefix(task, mount+"/") && read(task, "cgroup.type") != "" {
		made.V2 = filepath.Join(task, name)
	}
	_, keeperErr := makeGroup(made.Keeper)
	_, err := makeGroup(made.V2)
	err = cmp.Or(keeperErr, err)
	if err == nil {
		// The keeper must not end with the service that its plugin belongs to.
		err = write(made.Keeper, "cgroup.procs", "0")
	}
	if err != nil {
		_ = made.Remove()
		return err
	}
	*g = made
	return nil
}

func (h Hierarchies) makeV1(controller, name string) (string, error) {
	if h.v1[controller] == "" {
		return "", fmt.Errorf("create cgroup: no hierarchy has the %s controller", controller)
	}
	return makeGroup(filepath.Join(h.v1[controller], parent, name))
}

// makeGroup returns dir, or "" with an error.
func makeGroup(dir string) (string, error) {
	err := os.MkdirAll(dir, 0o755)
	if errors.Is(err, fs.ErrNotExist) { // the last lane before it has just removed their parent
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", fmt.Errorf("create cgroup: %w", err)
	}
	return dir, nil
}

// Open opens the group of version 2, in which the kernel can start a process
// (CLONE_INTO_CGROUP). It returns nil where there is none.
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

// JoinThread takes the calling thread, without the rest of its process, into
// the groups of version 1: what it starts from now on is in them. It must
// belong to its goroutine (runtime.LockOSThread), and not be the first one,
// which stands for the process.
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

// canStartInV2 asks for a process in a group that cannot be: the kernel says
// so where it knows what is asked.
func canStartInV2() error {
	attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: math.MaxInt32}}
	if _, err := syscall.ForkExec("/", nil, attr); !errors.Is(err, syscall.EBADF) {
		return fmt.Errorf("cannot start a process in a v2 cgroup (requires Linux 5.7 or newer, and clone3 allowed by seccomp): %w", err)
	}
	return nil
}

// PIDs returns the processes in the group and in those that launchers of
// containers made below it. The calling one is left out: a thread of it may be
// there to start them.
func (g Group) PIDs() ([]int, error) {
	pids, err := cgroups.GetAllPids(cmp.Or(g.V2, g.V1, g.Freezer))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENODEV) { // else it was removed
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

// KillEach is Kill for a group that is used again. Version 1's frozen processes die only when they are thawed,
// so it thaws once every process has the signal, and none runs its own code again.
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

// Remove deletes the groups, and waits a second for the kernel to take dead
// processes out. It fails while a process is in one, or a thread; those of a
// keeper are therefore removed by whoever comes after it.
func (g Group) Remove() error {
	for _, dir := range []string{g.V2, g.Base, g.V1, g.Freezer, g.Memory, g.Devices, g.CPU} {
		if err := cgroups.RemovePath(dir); err != nil {
			return fmt.Errorf("remove cgroup: %w", err)
		}
		if filepath.Base(filepath.Dir(dir)) == parent {
			_ = os.Remove(filepath.Dir(dir)) // it stays while other lanes are in it
		}
	}
	return nil
}

package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/opencontainers/cgroups"
	"golang.org/x/sys/unix"
)

// The ranges that the kernel accepts.
const (
	minCPUShares = 2
	MaxCPUShares = 1 << 18
	MaxProcesses = 1 << 22
)

// Limits holds the resource limits for the ranks of a lane. A zero field sets no limit.
type Limits struct {
	MemoryBytes int64 // none of it may be swapped out
	Processes   int   // threads count too
	CPUShares   int64
	Cores       string // as in cpuset.cpus
	// Task is the cgroup that Nomad created for the task. With cgroup v1, it is the task's cpuset. Nomad excludes
	// from it the cores that other tasks reserve.
	Task string
}

// applyLimits applies each limit that it can, and returns an error for the others.
func (g *Group) applyLimits(h Hierarchies, name string, l Limits) error {
	var errs []error
	apply := func(wanted bool, what string, set func(Hierarchies, string, Limits) error) {
		if wanted {
			if err := set(h, name, l); err != nil {
				errs = append(errs, fmt.Errorf("limit %s: %w", what, err))
			}
		}
	}
	apply(l.MemoryBytes > 0, "memory", g.limitMemory)
	apply(g.Memory != "", "swap", g.limitSwap)
	apply(l.Processes > 0, "processes", g.limitProcesses)
	apply(l.CPUShares > 0, "CPU", g.setCPUWeight)
	apply(l.Cores != "" || l.Task != "", "cores", g.limitCores)
	return errors.Join(errs...)
}

func (g *Group) limitMemory(h Hierarchies, name string, l Limits) (err error) {
	limit := strconv.FormatInt(l.MemoryBytes, 10)
	if h.v1["memory"] != "" {
		g.Memory, err = h.makeV1("memory", name)
		if err != nil {
			return err
		}
		return write(g.Memory, "memory.limit_in_bytes", limit)
	}
	if err := g.enable(h, "memory"); err != nil {
		return err
	}
	g.Memory = g.V2
	return write(g.V2, "memory.max", limit)
}

func (g *Group) limitSwap(_ Hierarchies, _ string, l Limits) error {
	if g.Memory != g.V2 {
		// Only kernels with swap accounting have this file. It also covers what a full node swaps out.
		_ = write(g.Memory, "memory.memsw.limit_in_bytes", strconv.FormatInt(l.MemoryBytes, 10))
		return write(g.Memory, "memory.swappiness", "0")
	}
	err := write(g.V2, "memory.swap.max", "0")
	if info := new(unix.Sysinfo_t); errors.Is(err, fs.ErrNotExist) && unix.Sysinfo(info) == nil && info.Totalswap == 0 {
		return nil
	}
	return err
}

func (g *Group) limitProcesses(h Hierarchies, _ string, l Limits) error {
	if g.V1 == "" {
		if err := g.enable(h, "pids"); err != nil {
			return err
		}
	}
	return write(cmp.Or(g.V1, g.V2), "pids.max", strconv.Itoa(min(l.Processes, MaxProcesses)))
}

// setCPUWeight sets the CPU weight on a cgroup that is a sibling of Nomad's other tasks, because the kernel compares
// only the weights of siblings.
func (g *Group) setCPUWeight(h Hierarchies, name string, l Limits) (err error) {
	shares := min(max(l.CPUShares, minCPUShares), MaxCPUShares)
	if h.v1["cpu"] == "" {
		if err := g.enable(h, "cpu"); err != nil {
			return err
		}
		return write(filepath.Dir(g.V2), "cpu.weight", fmt.Sprint(cgroups.ConvertCPUSharesToCgroupV2Value(uint64(shares))))
	}
	dir := filepath.Join(h.v1["cpu"], parentGroup, name)
	if mounts, task, ok := strings.Cut(l.Task, "/cpuset/"); ok { // Nomad's cpuset is PARENT/share or PARENT/reserve/TASK
		if l.Cores != "" {
			task = filepath.Dir(task)
		}
		dir = filepath.Join(mounts, "cpu", filepath.Dir(task), name)
	}
	g.CPU, err = makeGroup(dir)
	if err != nil {
		return err
	}
	return write(g.CPU, "cpu.shares", fmt.Sprint(shares))
}

// limitCores restricts the lane to its reserved cores. A lane without reserved cores uses Nomad's cpuset, which
// changes while the lane runs.
func (g *Group) limitCores(h Hierarchies, _ string, l Limits) error {
	if h.v1["cpuset"] == "" {
		if l.Cores == "" && filepath.Dir(g.V2) == l.Task {
			return nil
		}
		if err := g.enable(h, "cpuset"); err != nil {
			return err
		}
		if l.Cores == "" {
			return fmt.Errorf("cannot use Nomad's cgroup %q", l.Task)
		}
		return write(g.V2, "cpuset.cpus", l.Cores)
	}
	if l.Cores != "" { // Nomad 1.7 and newer leave this to the driver
		if err := write(l.Task, "cpuset.cpus", l.Cores); err != nil {
			return err
		}
	}
	if read(l.Task, "cpuset.cpus") == "" || read(l.Task, "cpuset.mems") == "" { // joining such a cpuset would fail
		return fmt.Errorf("the cpuset %q is missing or empty", l.Task)
	}
	if err := unix.Access(filepath.Join(l.Task, "tasks"), unix.W_OK); err != nil {
		return fmt.Errorf("join the cpuset %q: %w", l.Task, err)
	}
	g.CPUSet = l.Task
	return nil
}

// enable enables a v2 controller in each cgroup down to the ranks' group.
func (g *Group) enable(h Hierarchies, controller string) error {
	relative, ok := strings.CutPrefix(g.V2, h.v2+"/")
	if !ok || read(h.v2, "cgroup.controllers") == "" {
		return fmt.Errorf("no hierarchy has the %s controller", controller)
	}
	dir := h.v2
	for child := range strings.SplitSeq(relative, "/") {
		if err := write(dir, "cgroup.subtree_control", "+"+controller); err != nil {
			return fmt.Errorf("enable the %s controller: %w", controller, err)
		}
		dir = filepath.Join(dir, child)
	}
	return nil
}

// OOMKills returns the number of processes that the kernel has killed for exceeding the memory limit.
func (g Group) OOMKills() int {
	return readCounter(g.Memory, "memory.events", "oom_kill") + readCounter(g.Memory, "memory.oom_control", "oom_kill")
}

// RefusedForks returns the number of processes and threads that the process limit kept from starting.
func (g Group) RefusedForks() int { return readCounter(cmp.Or(g.V1, g.V2), "pids.events", "max") }

func readCounter(dir, file, key string) int {
	for line := range strings.SplitSeq(read(dir, file), "\n") {
		if value, found := strings.CutPrefix(line, key+" "); found {
			n, _ := strconv.Atoi(value)
			return n
		}
	}
	return 0
}

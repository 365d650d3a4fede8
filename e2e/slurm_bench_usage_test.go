package e2e

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/prometheus/procfs"
)

// The parts of a cluster that the benchmark reports separately.
const (
	partAgent   = "gangd: agent"
	partDevice  = "gangd: device plugins"
	partDriver  = "gangd: driver plugins"
	partKeeper  = "gangd: keepers, with the jobs"
	partNomad   = "Nomad: server and clients"
	partLogmon  = "Nomad: logmon"
	partConsul  = "Consul"
	partHarness = "other: gangd dev and its scripts"
)

// partUsage is what the processes of one part use.
type partUsage struct {
	processes  int
	cpuSeconds float64
	// memoryMiB is the proportional set size. anonymousMiB is the share that no file backs. The rest is mostly
	// program text, which the kernel can drop.
	memoryMiB, anonymousMiB float64
}

func (u partUsage) plus(o partUsage) partUsage {
	return partUsage{u.processes + o.processes, u.cpuSeconds + o.cpuSeconds, u.memoryMiB + o.memoryMiB, u.anonymousMiB + o.anonymousMiB}
}

type usageByPart map[string]partUsage

// usage returns the memory and CPU time of the daemons and all their descendants. The CPU time includes exited processes.
func (s *batchSystem) usage() usageByPart {
	const ticksPerSecond, mib = 100, 1 << 20
	parts := make(usageByPart)
	for p, stat := range s.processes() {
		own, children := partOf(p)
		memory, _ := p.ProcSMapsRollup() // zero if the process has ended
		parts[own] = parts[own].plus(partUsage{1, stat.CPUTime(), float64(memory.Pss) / mib, float64(memory.Anonymous) / mib})
		parts[children] = parts[children].plus(partUsage{cpuSeconds: float64(stat.CUTime+stat.CSTime) / ticksPerSecond})
	}
	return parts
}

// processes returns the daemons and their descendants.
func (s *batchSystem) processes() map[procfs.Proc]procfs.ProcStat {
	all, err := procfs.AllProcs()
	must(s.b, err)
	stats := make(map[int]procfs.ProcStat)
	for _, p := range all {
		stats[p.PID], _ = p.Stat() // zero if the process has ended
	}
	found := make(map[procfs.Proc]procfs.ProcStat)
	for _, p := range all {
		for ancestor := p.PID; ancestor != 0; ancestor = stats[ancestor].PPID {
			if ancestor == s.daemons.Process.Pid {
				found[p] = stats[p.PID]
			}
		}
	}
	return found
}

// partOf returns the part that a process belongs to, and the part that its exited children belong to.
func partOf(p procfs.Proc) (own, children string) {
	args, _ := p.CmdLine()      // empty if the process has ended
	args = append(args, "", "") // so that both indexes exist
	switch program, command := filepath.Base(args[0]), args[1]; {
	case program == "gangd" && command == "agent":
		return partAgent, partAgent
	case program == "gangd-device":
		return partDevice, partDevice
	case program == "gangd-driver" && command == "keeper":
		return partKeeper, partKeeper
	case program == "gangd-driver":
		return partDriver, partKeeper
	case program == "nomad" && command == "logmon":
		return partLogmon, partLogmon
	case program == "nomad":
		return partNomad, partLogmon
	case program == "consul":
		return partConsul, partConsul
	}
	return partHarness, partHarness
}

// since returns the current memory, with the CPU time used after an earlier reading.
func (parts usageByPart) since(earlier usageByPart) usageByPart {
	for name, u := range earlier {
		parts[name] = parts[name].plus(partUsage{cpuSeconds: -u.cpuSeconds})
	}
	return parts
}

func (parts usageByPart) total() (sum partUsage) {
	for _, u := range parts {
		sum = sum.plus(u)
	}
	return sum
}

func (parts usageByPart) print() {
	fmt.Printf("\n%-34s %9s %8s %12s %15s %10s\n", "gangd's cluster in the sweep", "processes", "CPU, s", "memory, MiB", "anonymous, MiB", "MiB each")
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		u := parts[name]
		each := u.memoryMiB / float64(max(u.processes, 1))
		fmt.Printf("%-34s %9d %8.2f %12.0f %15.0f %10.1f\n", name, u.processes, u.cpuSeconds, u.memoryMiB, u.anonymousMiB, each)
	}
}

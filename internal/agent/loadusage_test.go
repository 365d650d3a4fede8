package agent

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// usage is the resource usage of a set of processes so far.
type usage struct {
	cpu time.Duration
	// runnable is how long their threads have waited for a core.
	runnable time.Duration
	peakMiB  uint64
}

// usageOf returns the total usage of the given live processes.
func usageOf(pids ...int) (sum usage) {
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err != nil {
			continue
		}
		stat, _ := process.Stat()
		status, _ := process.NewStatus()
		sum.cpu += time.Duration(stat.CPUTime() * float64(time.Second))
		sum.peakMiB += status.VmHWM >> 20
		threads, _ := procfs.AllThreads(pid)
		for _, thread := range threads {
			schedstat, _ := thread.Schedstat()
			sum.runnable += time.Duration(schedstat.WaitingNanoseconds)
		}
	}
	return sum
}

// measureCPU returns a function that describes the CPU time of a run with simulated Nomad since this call.
func (b *loadBench) measureCPU() func() string {
	pids := []int{b.agent.Process.Pid, b.consul.Pid(), b.nodes.Process.Pid, os.Getpid()}
	var before []time.Duration
	for _, pid := range pids {
		before = append(before, usageOf(pid).cpu)
	}
	return func() string {
		var seconds []any
		for i, pid := range pids {
			seconds = append(seconds, (usageOf(pid).cpu - before[i]).Seconds())
		}
		return fmt.Sprintf("CPU seconds: agent %.0f, Consul %.0f, simulated nodes %.0f, load generator %.0f", seconds...)
	}
}

// resources lists the usage of everything that shares the cores.
func (b *nomadBench) resources() string {
	first := b.firstUsage
	if b.first.ProcessState == nil {
		first = usageOf(b.first.Process.Pid)
	}
	second := usageOf(b.agent.Process.Pid)
	var nodes []int
	for _, sim := range b.sims {
		nodes = append(nodes, sim.Process.Pid)
	}
	var out strings.Builder
	fmt.Fprintf(&out, "both agents have used %.1f CPU s", (first.cpu + second.cpu).Seconds())
	line := func(name string, u usage) {
		fmt.Fprintf(&out, "\n%16s: %4.0f CPU s, %4.0f s waiting for a core, %4d MiB at most", name, u.cpu.Seconds(), u.runnable.Seconds(), u.peakMiB)
	}
	line("first agent", first)
	line("second agent", second)
	line("Nomad", usageOf(b.server.Process.Pid))
	line("Consul", usageOf(b.consul.Pid()))
	line("simulated nodes", usageOf(nodes...))
	line("load generator", usageOf(os.Getpid()))
	return out.String()
}

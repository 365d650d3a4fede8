package gpu

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Usage is who holds a GPU at one moment.
type Usage struct {
	TotalMiB uint64
	// UsedMiB is the memory in use, without what the driver reserves for
	// itself where it tells the two apart. A GPU on which nothing runs can
	// still show a few MiB.
	UsedMiB uint64
	// Processes is ordered by PID, each once.
	Processes []Process
	// KernelManaged is true if the GPU's memory is a NUMA node, as on Grace systems. According to
	// nvml.h, UsedMiB then includes the kernel's own use, and may stay high after a process exits.
	KernelManaged bool
}

// Process is an operating system process that has a context on a GPU.
type Process struct {
	PID int
	// MemoryMiB is 0 where the driver does not tell.
	MemoryMiB uint64
	// GraphicsOnly is true if it has no compute context, like a display server.
	GraphicsOnly bool
}

// idleMiB is how much memory graphics contexts may hold on a free GPU. As much again may belong
// to no process, because old drivers report their own reserve as used.
const idleMiB = 1024

// Holders returns the processes that keep a gang from starting on the GPU.
func (u Usage) Holders() []Process {
	if u.graphicsMiB() > idleMiB {
		return u.Processes
	}
	return slices.DeleteFunc(slices.Clone(u.Processes), func(p Process) bool { return p.GraphicsOnly })
}

// OrphanedMiB is the memory that keeps a gang from starting on a GPU without holders, or 0.
func (u Usage) OrphanedMiB() uint64 {
	if u.KernelManaged || len(u.Holders()) > 0 || u.UsedMiB <= u.graphicsMiB()+idleMiB {
		return 0
	}
	return u.UsedMiB - u.graphicsMiB()
}

func (u Usage) graphicsMiB() (sum uint64) {
	for _, p := range u.Processes {
		if p.GraphicsOnly {
			sum += p.MemoryMiB
		}
	}
	return sum
}

// Usage reads who uses a GPU. It fails for a GPU that is unknown or lost.
func (l *Library) Usage(uuid string) (Usage, error) {
	h, usage, err := l.reach(uuid)
	if err != nil {
		return Usage{}, err
	}
	usage, err = l.withProcesses(h, usage)
	if err != nil {
		return Usage{}, fmt.Errorf("listing the processes on GPU %s: %w", uuid, err)
	}
	return usage, nil
}

func (l *Library) memory(device nvml.Device) (Usage, error) {
	if l.has("nvmlDeviceGetMemoryInfo_v2") {
		switch memory, ret := device.GetMemoryInfo_v2(); ret {
		case nvml.SUCCESS:
			return Usage{TotalMiB: memoryMiB(memory.Total), UsedMiB: memoryMiB(memory.Used)}, nil
		case nvml.ERROR_GPU_IS_LOST:
			return Usage{}, ret
		}
	}
	memory, ret := device.GetMemoryInfo()
	if ret != nvml.SUCCESS {
		return Usage{}, ret
	}
	return Usage{TotalMiB: memoryMiB(memory.Total), UsedMiB: memoryMiB(memory.Used)}, nil
}

// withProcesses completes a reading of the memory.
func (l *Library) withProcesses(h *handle, usage Usage) (Usage, error) {
	type list struct {
		read     func() ([]nvml.ProcessInfo, nvml.Return)
		graphics bool
	}
	lists := []list{{read: h.device.GetComputeRunningProcesses}, {read: h.device.GetGraphicsRunningProcesses, graphics: true}}
	if l.has("nvmlDeviceGetMPSComputeRunningProcesses") {
		lists = append(lists, list{read: h.device.GetMPSComputeRunningProcesses})
	}
	byPID := map[int]Process{}
	for _, list := range lists {
		infos, ret := list.read()
		if absent(ret) {
			continue
		}
		if ret != nvml.SUCCESS {
			return Usage{}, ret
		}
		for _, info := range infos {
			// A process with both kinds of context is on both lists.
			p, seen := byPID[int(info.Pid)]
			p.PID = int(info.Pid)
			p.GraphicsOnly = list.graphics && (!seen || p.GraphicsOnly)
			// All ones says that the memory is not known.
			if info.UsedGpuMemory != ^uint64(0) {
				p.MemoryMiB = max(p.MemoryMiB, memoryMiB(info.UsedGpuMemory))
			}
			byPID[p.PID] = p
		}
	}
	usage.Processes = slices.SortedFunc(maps.Values(byPID), func(a, b Process) int { return cmp.Compare(a.PID, b.PID) })
	usage.KernelManaged = h.isNUMANode()
	return usage, nil
}

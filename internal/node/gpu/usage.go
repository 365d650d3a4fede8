package gpu

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Usage is a snapshot of a GPU's memory use and processes.
type Usage struct {
	TotalMiB uint64
	// UsedMiB is the memory in use. It excludes the driver's own reserve if the driver reports that separately. An
	// idle GPU can still show a few MiB.
	UsedMiB uint64
	// Processes is ordered by PID, without duplicates.
	Processes []Process
	// KernelManaged is true if the GPU's memory is a NUMA node, as on Grace systems. According to
	// nvml.h, UsedMiB then includes the kernel's own use, and may stay high after a process exits.
	KernelManaged bool
}

// Process is an operating system process that has a context on a GPU.
type Process struct {
	PID int
	// MemoryMiB is 0 if the driver does not report it.
	MemoryMiB uint64
	// GraphicsOnly is true if it has no compute context, like a display server.
	GraphicsOnly bool
}

// idleMiB is how much memory graphics contexts may hold on a free GPU. The same amount again may belong to no
// process, because old drivers report their own reserve as used.
const idleMiB = 1024

// Holders returns the processes that keep a gang from starting on the GPU.
func (u Usage) Holders() []Process {
	if u.graphicsMiB() > idleMiB {
		return u.Processes
	}
	return slices.DeleteFunc(slices.Clone(u.Processes), func(p Process) bool { return p.GraphicsOnly })
}

// OrphanedMiB returns the used memory that belongs to no process, if the GPU has no holders and the amount is enough
// to keep a gang from starting. Otherwise it returns 0.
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

// Usage reads a GPU's memory use and processes. It fails if the GPU is unknown or lost.
func (l *Library) Usage(uuid string) (Usage, error) {
	h, usage, err := l.findResponsive(uuid)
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
	if l.hasFunction("nvmlDeviceGetMemoryInfo_v2") {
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

// withProcesses adds the GPU's processes to a Usage that has only the memory figures.
func (l *Library) withProcesses(h *handle, usage Usage) (Usage, error) {
	type list struct {
		read     func() ([]nvml.ProcessInfo, nvml.Return)
		graphics bool
	}
	lists := []list{{read: h.device.GetComputeRunningProcesses}, {read: h.device.GetGraphicsRunningProcesses, graphics: true}}
	if l.hasFunction("nvmlDeviceGetMPSComputeRunningProcesses") {
		lists = append(lists, list{read: h.device.GetMPSComputeRunningProcesses})
	}
	byPID := map[int]Process{}
	for _, list := range lists {
		infos, ret := list.read()
		if isUnsupported(ret) {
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
			// NVML sets all bits if the amount is unknown.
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

package gpu

import (
	"errors"
	"fmt"
	"math/bits"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// GPU holds the properties of a GPU that do not change while its driver is loaded.
type GPU struct {
	UUID string
	// Index is the NVML index, which orders a node's GPUs by PCI address.
	Index int
	// Minor is the N in /dev/nvidiaN.
	Minor int
	// Model is the product and its memory, such as "H100-80GB".
	Model string
	// Name is NVML's product name, such as "NVIDIA H100 80GB HBM3".
	Name      string
	MemoryMiB uint64
	// NUMANode is the NUMA node of the CPUs and memory closest to the GPU, or -1 if it is unknown.
	NUMANode int
	// Island identifies the set of the node's GPUs that are connected to this one by full-bandwidth NVLink, directly
	// or through switches. Islands are numbered from 0. A GPU without NVLink forms its own island.
	Island int
	// NVLinks is the number of links that should be up. With NVSwitches, it is the highest count among the node's
	// GPUs of this model. Otherwise it is the number that were up when the GPU was listed.
	NVLinks int
	// PCIBusID has the format of /sys/bus/pci/devices, such as "0000:18:00.0".
	PCIBusID string
	// CUDACapability is the compute capability, such as "9.0".
	CUDACapability string
}

// memoryMiB converts bytes to MiB. It rounds up, so that used memory never appears free.
func memoryMiB(bytes uint64) uint64 {
	const mib = 1 << 20
	return bytes/mib + min(bytes%mib, 1)
}

// gpuReading is the result of querying one GPU while listing the node's GPUs.
type gpuReading struct {
	gpu   GPU
	links []farEnd
	err   error
}

// GPUs lists the node's GPUs by index. A GPU that cannot be read, or hangs, is omitted and reported in the error. The
// remaining GPUs are returned together with that error.
func (l *Library) GPUs() ([]GPU, error) {
	count, ret := l.api.DeviceGetCount()
	if ret != nvml.SUCCESS {
		return nil, fmt.Errorf("counting GPUs through NVML: %w", ret)
	}
	var (
		gpus []GPU
		ends [][]farEnd
		errs []error
	)
	readings := queryAll(count, probeTimeout, l.readGPU)
	for index := range count {
		r, ok := readings[index]
		switch {
		case !ok:
			l.abandoned.Store(true)
			errs = append(errs, fmt.Errorf("reading GPU %d: %w", index, errProbeTimeout))
		case r.err != nil:
			errs = append(errs, r.err)
		default:
			gpus = append(gpus, r.gpu)
			ends = append(ends, r.links)
		}
	}
	found := countLinks(gpus, ends)
	found.addDownLinks(gpus)
	for i, island := range islands(found) {
		gpus[i].Island = island
		gpus[i].NVLinks = found.total(i)
	}
	return gpus, errors.Join(errs...)
}

func (l *Library) readGPU(index int) gpuReading {
	device, ret := l.api.DeviceGetHandleByIndex(index)
	if ret != nvml.SUCCESS {
		return gpuReading{err: fmt.Errorf("asking NVML for GPU %d: %w", index, ret)}
	}
	gpu, err := l.describe(device, index)
	if err != nil {
		return gpuReading{err: fmt.Errorf("reading GPU %d through NVML: %w", index, err)}
	}
	l.cacheHandle(gpu.UUID, device)
	return gpuReading{gpu: gpu, links: l.farEnds(device)}
}

func (l *Library) describe(device nvml.Device, index int) (GPU, error) {
	g := GPU{Index: index}
	var ret nvml.Return
	g.UUID, ret = device.GetUUID()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its UUID: %w", ret)
	}
	g.Name, ret = device.GetName()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its name: %w", ret)
	}
	g.Minor, ret = device.GetMinorNumber()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its minor number: %w", ret)
	}
	memory, ret := device.GetMemoryInfo()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its memory: %w", ret)
	}
	pci, ret := device.GetPciInfo()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its PCI address: %w", ret)
	}
	major, minor, ret := device.GetCudaComputeCapability()
	if ret != nvml.SUCCESS {
		return GPU{}, fmt.Errorf("its CUDA capability: %w", ret)
	}
	g.MemoryMiB = memoryMiB(memory.Total)
	g.Model = gpumodel.Name(g.Name, g.MemoryMiB)
	g.PCIBusID = pciBusID(pci)
	g.CUDACapability = fmt.Sprintf("%d.%d", major, minor)
	g.NUMANode = l.numaNode(device)
	return g, nil
}

// pciBusID converts a PCI address from NVML's format, with an eight-digit domain, to the kernel's, whose domain has
// four digits unless it needs more.
func pciBusID(pci nvml.PciInfo) string {
	id := strings.ToLower(cString(pci.BusId[:]))
	if domain, _, ok := strings.Cut(id, ":"); ok && len(domain) == 8 {
		id = strings.TrimPrefix(id, "0000")
	}
	return id
}

// numaNode returns the GPU's NUMA node, or -1. It prefers the memory affinity, because GetNumaNodeId applies only to
// machines where the GPU's own memory is a NUMA node.
func (l *Library) numaNode(device nvml.Device) int {
	const maxNodes = 1024
	if l.hasFunction("nvmlDeviceGetMemoryAffinity") {
		words, ret := device.GetMemoryAffinity(maxNodes, nvml.AFFINITY_SCOPE_NODE)
		if ret == nvml.SUCCESS {
			for i, word := range words {
				if word != 0 {
					return i*bits.UintSize + bits.TrailingZeros(word)
				}
			}
		}
	}
	return l.ownNUMANode(device)
}

// ownNUMANode returns the NUMA node of the GPU's own memory, or -1 if the kernel does not manage that memory.
func (l *Library) ownNUMANode(device nvml.Device) int {
	if l.hasFunction("nvmlDeviceGetNumaNodeId") {
		if node, ret := device.GetNumaNodeId(); ret == nvml.SUCCESS {
			return node
		}
	}
	return -1
}

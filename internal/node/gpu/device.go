package gpu

import (
	"errors"
	"fmt"
	"math/bits"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"github.com/gangd/gangd/internal/gang"
)

// GPU is what does not change about a GPU while its driver is loaded.
type GPU struct {
	UUID string
	// Index is NVML's: GPUs of a node in the order of their PCI addresses.
	Index int
	// Minor is the N in /dev/nvidiaN.
	Minor int
	// Model is the product and its memory, such as "H100-80GB".
	Model string
	// Name is the product as NVML calls it, such as "NVIDIA H100 80GB HBM3".
	Name      string
	MemoryMiB uint64
	// NUMANode is the node of the CPUs and memory next to the GPU, or -1 where
	// the machine does not tell.
	NUMANode int
	// Island numbers, from 0, the sets of GPUs of a node that full-bandwidth
	// NVLink joins, directly or through switches. A GPU without NVLink is an
	// island by itself.
	Island int
	// NVLinks is how many should be up: where switches join the GPUs, as many as
	// the best-linked one of the model has; else those that were up when the GPU
	// was listed.
	NVLinks int
	// PCIBusID is as in /sys/bus/pci/devices, such as "0000:18:00.0".
	PCIBusID string
	// CUDACapability is the compute capability, such as "9.0".
	CUDACapability string
}

// memoryMiB rounds up, so that no memory that is held looks free.
func memoryMiB(bytes uint64) uint64 {
	const mib = 1 << 20
	return bytes/mib + min(bytes%mib, 1)
}

// reading is what one GPU says when the node's GPUs are listed.
type reading struct {
	gpu   GPU
	links []farEnd
	err   error
}

// GPUs lists the node's GPUs by index. A GPU that cannot be read, or hangs, is
// left out and told of in the error, which then comes with the rest of the list.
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
	readings := each(count, probeLimit, l.read)
	for index := range count {
		r, ok := readings[index]
		switch {
		case !ok:
			l.abandoned.Store(true)
			errs = append(errs, fmt.Errorf("reading GPU %d: %w", index, errSilent))
		case r.err != nil:
			errs = append(errs, r.err)
		default:
			gpus = append(gpus, r.gpu)
			ends = append(ends, r.links)
		}
	}
	found := countLinks(gpus, ends)
	found.complete(gpus)
	for i, island := range islands(found) {
		gpus[i].Island = island
		gpus[i].NVLinks = found.of(i)
	}
	return gpus, errors.Join(errs...)
}

func (l *Library) read(index int) reading {
	device, ret := l.api.DeviceGetHandleByIndex(index)
	if ret != nvml.SUCCESS {
		return reading{err: fmt.Errorf("asking NVML for GPU %d: %w", index, ret)}
	}
	gpu, err := l.describe(device, index)
	if err != nil {
		return reading{err: fmt.Errorf("reading GPU %d through NVML: %w", index, err)}
	}
	l.keep(gpu.UUID, device)
	return reading{gpu: gpu, links: l.farEnds(device)}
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
	g.Model = gang.GPUModel(g.Name, g.MemoryMiB)
	g.PCIBusID = pciBusID(pci)
	g.CUDACapability = fmt.Sprintf("%d.%d", major, minor)
	g.NUMANode = l.numaNode(device)
	return g, nil
}

// pciBusID turns NVML's address, whose domain has eight digits, into the
// kernel's, whose domain has four unless it needs more.
func pciBusID(pci nvml.PciInfo) string {
	id := strings.ToLower(text(pci.BusId[:]))
	if domain, _, ok := strings.Cut(id, ":"); ok && len(domain) == 8 {
		id = strings.TrimPrefix(id, "0000")
	}
	return id
}

// numaNode asks for the memory next to the GPU first: GetNumaNodeId is for
// machines where the GPU's own memory is a NUMA node.
func (l *Library) numaNode(device nvml.Device) int {
	const mostNodes = 1024
	if l.has("nvmlDeviceGetMemoryAffinity") {
		words, ret := device.GetMemoryAffinity(mostNodes, nvml.AFFINITY_SCOPE_NODE)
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

// ownNUMANode is the NUMA node of the GPU's own memory, or -1 unless the kernel manages that.
func (l *Library) ownNUMANode(device nvml.Device) int {
	if l.has("nvmlDeviceGetNumaNodeId") {
		if node, ret := device.GetNumaNodeId(); ret == nvml.SUCCESS {
			return node
		}
	}
	return -1
}

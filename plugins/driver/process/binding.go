package process

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
	"k8s.io/utils/cpuset"
)

// maxCPUs is the largest CONFIG_NR_CPUS of Linux.
const maxCPUs = 8192

// Binding keeps a process and its descendants on some NUMA nodes. The zero value changes nothing.
type Binding struct {
	CPUs cpuset.CPUSet
	// Nodes are the NUMA nodes of the CPUs. A single node is preferred for memory, but not enforced: MPOL_BIND would
	// OOM-kill a process while other nodes have free memory. With several nodes, the kernel's default policy already
	// allocates on the node that a thread runs on.
	Nodes cpuset.CPUSet
}

// UsableCPUs returns the CPUs that this process may run on, or the empty set on error.
func UsableCPUs() cpuset.CPUSet { return cpusOf(unix.Getpid()) }

func cpusOf(pid int) cpuset.CPUSet {
	mask := unix.NewCPUSet(maxCPUs)
	_ = unix.SchedGetaffinityDynamic(pid, mask)
	var cpus []int
	for cpu := range maxCPUs {
		if mask.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpuset.New(cpus...)
}

// apply binds the calling thread until restore is called. The thread must be locked to its goroutine. A child
// inherits the binding at the fork, so the binding covers its first memory allocation, and survives a change of user
// and of namespaces. restore may be called after an error too.
func (b Binding) apply() (restore func(), err error) {
	if b.CPUs.IsEmpty() {
		return func() {}, nil
	}
	restoreCPUs, cpuErr := setAffinity(b.CPUs)
	if cpuErr != nil || b.Nodes.Size() != 1 {
		return restoreCPUs, cpuErr
	}
	restoreMemory, err := preferNode(b.Nodes.List()[0])
	return func() { restoreMemory(); restoreCPUs() }, err
}

// reapply binds a new child again if it has lost its CPUs. Linux before 6.2 resets the affinity of a
// process that starts in another cpuset than its parent's.
func (b Binding) reapply(pid int) error {
	if b.CPUs.IsEmpty() || cpusOf(pid).IsSubsetOf(b.CPUs) {
		return nil
	}
	return unix.SchedSetaffinityDynamic(pid, maskOf(b.CPUs))
}

func maskOf(cpus cpuset.CPUSet) unix.CPUSetDynamic {
	mask := unix.NewCPUSet(maxCPUs)
	for _, cpu := range cpus.List() {
		mask.Set(cpu)
	}
	return mask
}

func setAffinity(cpus cpuset.CPUSet) (restore func(), err error) {
	previous := unix.NewCPUSet(maxCPUs)
	mask := maskOf(cpus)
	err = unix.SchedGetaffinityDynamic(0, previous)
	if err == nil {
		err = unix.SchedSetaffinityDynamic(0, mask)
	}
	if err != nil {
		return func() {}, fmt.Errorf("set the CPU affinity to %v: %w", cpus, err)
	}
	return func() { _ = unix.SchedSetaffinityDynamic(0, previous) }, nil
}

func preferNode(node int) (restore func(), err error) {
	var mode int32
	var previous, mask unix.CPUSet
	mask.Set(node)
	_, _, errno := unix.Syscall6(unix.SYS_GET_MEMPOLICY,
		uintptr(unsafe.Pointer(&mode)), uintptr(unsafe.Pointer(&previous)), 8*unsafe.Sizeof(previous), 0, 0, 0)
	err = errno
	if errno == 0 {
		err = unix.SetMemPolicy(unix.MPOL_PREFERRED, &mask)
	}
	if err != nil {
		return func() {}, fmt.Errorf("prefer the memory of NUMA node %d: %w", node, err)
	}
	return func() { _ = unix.SetMemPolicy(int(mode), &previous) }, nil
}

package plugin

import (
	"path/filepath"
	"time"
)

// TaskConfig describes a task that Nomad requests a driver to start.
type TaskConfig struct {
	ID        string // identifies the task in all later calls
	AllocID   string
	Name      string
	JobID     string
	Namespace string
	NodeID    string

	Env       map[string]string
	DeviceEnv map[string]string // the part of Env that device plugins provided
	Resources Resources
	Mounts    []TaskMount

	User             string
	AllocDir         string
	StdoutPath       string // both paths are FIFOs: opening one for writing blocks until Nomad's log collector reads
	StderrPath       string
	NetworkNamespace string // path of the group's network namespace; empty for the host's

	DriverConfig Config
}

// TaskDir returns the task's directory, which contains local, secrets and tmp. The tasks of an allocation share AllocDir/alloc.
func (c TaskConfig) TaskDir() string { return filepath.Join(c.AllocDir, c.Name) }

// Resources holds the resources that were allocated to a task.
type Resources struct {
	MemoryMiB    int64
	MemoryMaxMiB int64 // 0 without oversubscription; otherwise above MemoryMiB, or MemoryNoLimit
	Linux        LinuxResources
}

// LinuxResources holds a task's resources as the kernel settings that Nomad computed. Zero values mean unset.
type LinuxResources struct {
	OOMScoreAdj  int64
	CPUShares    int64   // MHz
	CPUSet       string  // cores, as in cpuset.cpus
	CPUSetCgroup string  // path of the cgroup that Nomad created
	CPUFraction  float64 // the task's share of the node's CPU
}

// TaskMount is a host path to mount in the task.
type TaskMount struct {
	TaskPath, HostPath string
	ReadOnly           bool
	Propagation        string
}

// Started is the driver state that Nomad stores for a started task. Nomad passes it to RecoverTask, possibly in a
// newer version of the driver.
type Started struct {
	Version int // the format version of State, starting at 1; 0 means 1
	State   []byte
}

// TaskHandle describes a running task to a new driver process that must recover it.
type TaskHandle struct {
	Version int
	Config  TaskConfig
	State   []byte
}

// ExitResult describes how a task exited. If Message is set, Nomad treats the exit as a failure, and shows the
// message in `nomad alloc status`.
type ExitResult struct {
	Code      int
	Signal    int // the signal number, or 0
	OOMKilled bool
	Message   string
}

// TaskState is the state of a task as its driver sees it.
type TaskState int

// The states of a task.
const (
	TaskUnknown TaskState = iota
	TaskRunning
	TaskExited
)

// TaskStatus describes a task. CompletedAt and Exit are set once it has exited.
type TaskStatus struct {
	ID, Name    string
	State       TaskState
	StartedAt   time.Time
	CompletedAt time.Time
	Exit        ExitResult
	Attributes  map[string]string
}

// TaskUsage is a task's resource usage, in total and for each process ID.
type TaskUsage struct {
	At        time.Time
	Total     Usage
	Processes map[int]Usage
}

// Usage holds measurements. An absent key was not measured.
type Usage struct {
	CPU    map[CPUMeasure]float64
	Memory map[MemoryMeasure]uint64 // bytes
}

// CPUMeasure is a kind of CPU measurement.
type CPUMeasure int

// The CPU measurements. Percentages are relative to one core.
const (
	CPUSystemPercent CPUMeasure = iota
	CPUUserPercent
	CPUTicksMHz
	CPUThrottledPeriods
	CPUThrottledNanos
	CPUPercent
)

// MemoryMeasure is a kind of memory measurement, in bytes.
type MemoryMeasure int

// The memory measurements.
const (
	MemoryRSS MemoryMeasure = iota
	MemoryCache
	MemoryMaxUsage
	MemoryKernel
	MemoryKernelMax
	MemoryUsage
	MemorySwap
)

// TaskEvent is a message about a task, which `nomad alloc status` displays.
type TaskEvent struct {
	TaskID, AllocID, TaskName string
	At                        time.Time
	Message                   string
	Annotations               map[string]string
}

// MemoryNoLimit is the memory_max of a task without a hard limit, since Nomad 1.11.2.
const MemoryNoLimit = -1

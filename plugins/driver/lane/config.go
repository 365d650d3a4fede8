package lane

import (
	"path/filepath"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/cgroup"
)

// Config is the complete configuration that a keeper gets at its start. It is stored as JSON in the lane's directory,
// and later releases must be able to read it.
type Config struct {
	Lane     string `json:"lane"`
	TaskID   string `json:"task_id"`
	TaskName string `json:"task_name"`
	AllocID  string `json:"alloc_id"`
	JobID    string `json:"job_id"`
	NodeID   string `json:"node_id"`
	// Namespace is the Nomad namespace of the lane's job.
	Namespace string `json:"namespace,omitempty"`

	// GPUs are in rank order.
	GPUs    []GPU             `json:"gpus"`
	Command string            `json:"command"` // an absolute path
	Args    []string          `json:"args"`
	Env     map[string]string `json:"env"`
	TaskDir string            `json:"task_dir"`
	User    string            `json:"user,omitempty"`
	// AllocDir contains TaskDir.
	AllocDir allocdir.Dir `json:"alloc_dir,omitempty"`
	// RunAsTenant replaces User with the user of the gang that the lane is opened for.
	RunAsTenant bool `json:"run_as_tenant,omitempty"`
	// RunAsService replaces User with the service user. It is false if the Nomad client is not root.
	RunAsService bool `json:"run_as_service,omitempty"`

	// Mounts are the task's volumes. The keeper starts with them in place.
	Mounts []Mount `json:"mounts,omitempty"`

	// LauncherLen is how many words of Command and Args belong to the launcher.
	LauncherLen int                  `json:"launcher_len,omitempty"`
	Overrides   *gang.OverridePolicy `json:"overrides,omitempty"`
	// Container is set if the lane has an image, in which Command is then looked up.
	Container *Container `json:"container,omitempty"`

	// Processes and Protocol hold constants of internal/nomad/taskconfig.
	Processes    string        `json:"processes"`
	Protocol     string        `json:"protocol"`
	KillGrace    time.Duration `json:"kill_grace_ns"`
	ReadyTimeout time.Duration `json:"ready_timeout_ns"`
	// StopTimeout is the template's stop_timeout, or 0 for the default limits.
	StopTimeout    time.Duration `json:"stop_timeout_ns,omitempty"`
	PrivateNetwork bool          `json:"private_network,omitempty"`
	LoadTogether   bool          `json:"load_together,omitempty"`

	// VisibleDevices is the template's visible_devices attribute, or empty for the default.
	VisibleDevices string `json:"visible_devices,omitempty"`

	// NoNUMA turns off the binding of ranks and the choice of RDMA adapters.
	NoNUMA bool `json:"no_numa,omitempty"`
	CPU    CPU  `json:"cpu,omitzero"`

	Checkpoint taskconfig.Checkpoint `json:"checkpoint,omitzero"`

	MemoryBytes int64 `json:"memory_bytes,omitempty"` // 0 means no limit
	OOMScoreAdj int64 `json:"oom_score_adj,omitempty"`

	Disk Disk `json:"disk,omitzero"`

	// The FIFOs of Nomad's log collector.
	StdoutPath string `json:"stdout_path"`
	StderrPath string `json:"stderr_path"`

	Node Node `json:"node"`
}

// Disk holds the values that are needed to decide whether a lane has filled the file system of its allocation.
type Disk struct {
	// ReservedBytes is the size of the lane's ephemeral_disk, or 0 if that is unknown.
	ReservedBytes int64          `json:"reserved_bytes"`
	FreeAtStart   allocdir.Space `json:"free_at_start"`
}

// Mount is a bind mount. Both paths are absolute.
type Mount struct {
	Source   string `json:"source"`
	Target   string `json:"target"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// FollowHost propagates the mounts that the host later creates below Source.
	FollowHost bool `json:"follow_host,omitempty"`
}

// Container separates the node's environment from that of ranks in an image.
type Container struct {
	// HostEnv names the variables of Env that come from the node rather than the template.
	HostEnv []string `json:"host_env,omitempty"`
}

// GPU is one GPU of a lane.
type GPU struct {
	Index int    `json:"index"`
	UUID  string `json:"uuid"`
	// PCIBusID is empty for a simulated GPU, and with an older device plugin.
	PCIBusID string `json:"pci_bus_id,omitempty"`
}

// CPU holds the CPU resources that Nomad has granted a lane.
type CPU struct {
	// Cores lists the reserved cores, if the template sets cores.
	Cores string `json:"cores,omitempty"`
	// Cgroup is the directory of the task's cpuset.
	Cgroup string `json:"cgroup,omitempty"`
	// Fraction is the requested share of the node's CPU, from 0 to 1.
	Fraction float64 `json:"fraction,omitempty"`
	// Shares is the lane's CPU weight, in cgroup v1's unit.
	Shares int64 `json:"shares,omitempty"`
}

// Node holds the operator's settings for all lanes of the node.
type Node struct {
	GangdAddresses []string `json:"gangd_addrs,omitempty"`
	ConsulAddress  string   `json:"consul_addr,omitempty"`
	// ConsulToken is used only for ConsulAddress. If it is empty, CONSUL_HTTP_TOKEN applies.
	ConsulToken string `json:"consul_token,omitempty"`
	// Credentials are the files with which keepers authenticate to gangd.
	Credentials link.Credentials `json:"credentials,omitzero"`
	// AdvertiseAddress is where other nodes reach this one.
	AdvertiseAddress string `json:"advertise_addr"`
	NVML             string `json:"nvml,omitempty"`
	MockNode         string `json:"mock_node,omitempty"`
	MockGPUs         int    `json:"mock_gpus,omitempty"`
	FaultFile        string `json:"fault_file,omitempty"`
	// Devices holds glob patterns of device files that ranks may open in addition to the defaults.
	Devices []string `json:"devices,omitempty"`
	// IMEXChannels maps tenants to their dedicated IMEX channels.
	IMEXChannels map[string]int `json:"imex_channels,omitempty"`
	// DiskMinFreeMiB is nil for the default.
	DiskMinFreeMiB *int64 `json:"disk_min_free_mib,omitempty"`
	// NoTenantCache is true if tenant_cache_max_mib is 0.
	NoTenantCache bool `json:"no_tenant_cache,omitempty"`
	// MaxProcessesPerGPU is 0 for no limit.
	MaxProcessesPerGPU int `json:"max_processes_per_gpu,omitempty"`
	// StateDir contains the lanes' directories.
	StateDir string `json:"state_dir,omitempty"`
	// WeightsDir is the directory of the weights cache.
	WeightsDir string `json:"weights_dir,omitempty"`
	// Rails holds the name of the RDMA adapter next to each GPU, indexed by the GPU's index.
	Rails []string `json:"rails,omitempty"`
	// Ports is the port_range setting, or zero if that is not set.
	Ports portrange.Range `json:"ports,omitzero"`
}

// Limits returns the limits of the lane's cgroup.
func (c Config) Limits() cgroup.Limits {
	return cgroup.Limits{
		MemoryBytes: c.MemoryBytes, Processes: c.Node.MaxProcessesPerGPU * len(c.GPUs),
		CPUShares: c.CPU.Shares, Cores: c.CPU.Cores, Task: c.CPU.Cgroup,
	}
}

// Ranks returns how many processes the lane's runner has.
func (c Config) Ranks() int {
	if c.Processes == taskconfig.PerNode {
		return 1
	}
	return len(c.GPUs)
}

// GPUsPerRank returns how many GPUs each rank has.
func (c Config) GPUsPerRank() int {
	if c.Processes == taskconfig.PerNode {
		return len(c.GPUs)
	}
	return 1
}

// UUIDs returns the GPUs' UUIDs in rank order.
func (c Config) UUIDs() []string {
	uuids := make([]string, len(c.GPUs))
	for i, g := range c.GPUs {
		uuids[i] = g.UUID
	}
	return uuids
}

// Resident reports whether the ranks speak the runner protocol, and stay between runs.
func (c Config) Resident() bool { return c.Protocol != taskconfig.ProtocolNone }

// Resettable reports whether gangs with overrides can follow each other in the lane.
func (c Config) Resettable() bool {
	return !c.Resident() && c.Env["NOMAD_META_"+taskconfig.MetaSingleUse] == ""
}

// Wrapped reports whether the program runs in an image or behind a launcher.
func (c Config) Wrapped() bool { return c.LauncherLen > 0 || c.Container != nil }

// MountTargets returns the paths of the task's mounts.
func (c Config) MountTargets() (paths []string) {
	for _, m := range c.Mounts {
		paths = append(paths, filepath.Clean(m.Target))
	}
	return paths
}

// SeesMounts reports whether the ranks are certain to see the keeper's mounts. That is not certain behind a launcher,
// which may have a daemon start them, as Docker does.
func (c Config) SeesMounts() bool { return c.LauncherLen == 0 }

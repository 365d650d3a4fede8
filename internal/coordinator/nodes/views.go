package nodes

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// View is a node as Nomad reports it.
type View struct {
	ID   string
	Name string
	// Class is the Nomad node class.
	Class string
	// OtherJobs is true if the node runs other allocations than lanes. System jobs without devices do not count.
	OtherJobs bool
	// Ready and Down are true if the node's status in Nomad is ready or down, respectively.
	Ready, Down, Eligible, Draining bool
	// Domains has one name for each topology level, widest first.
	Domains []string
	// Devices are the GPUs that Nomad can assign, keyed by UUID. Their health lags the device plugin's by several seconds.
	Devices map[string]GPU
	// Capacity is the node's resources for tasks, other than GPUs. Foreign is the part that other jobs hold. CoreMHz
	// is the speed of one core. Each is 0 if unknown. HeldBy maps a GPU's UUID to the other job that holds it.
	Capacity, Foreign cluster.Resources
	CoreMHz           int
	HeldBy            map[string]string
	// Properties are the attributes that jobs' constraints can match. It is nil for a node without GPUs.
	Properties *feasibility.Node
	// Versions are empty for a node without GPUs.
	Versions client.NodeVersions
}

// GPU is a GPU as its device plugin reports it, either directly or through Nomad.
type GPU struct {
	UUID  string
	Index int
	Model string
	// Variant is the suffix of the GPU's model, such as "-PCIe". It is set only in Nomad's view, because plugins of
	// all releases report the product name to Nomad.
	Variant      string
	MemoryMiB    int
	Island, NUMA int
	Healthy      bool
	Reason       string
	// Failed means that work on the GPU cannot continue. An unhealthy GPU that has not failed only takes no new work.
	Failed bool
	// Unresponsive means that NVML calls for the GPU time out. The GPU may still compute.
	Unresponsive bool
	// ForeignUse describes processes that are not known to be Nomad's, or is empty. Unless
	// ForeignUseCertain is true, they may belong to the lane that has the GPU.
	ForeignUse        string
	ForeignUseCertain bool
}

// SpotNotice is the time left until a spot host is terminated, and the reason.
type SpotNotice struct {
	Left   time.Duration
	Reason string
}

// DiskPressure describes a nearly full file system of allocation directories. It is zero without pressure.
type DiskPressure struct {
	Problem string
	// Lane is the lane that filled the disk, or else the one that uses the most space. Use describes its disk usage.
	// If Lane is empty, Use describes the space that partial output takes.
	Lane gang.LaneID
	Use  string
	// Offender is true if Lane exceeds its reservation, and has filled the disk.
	Offender bool
}

// Driver is what a host's driver plugin reports.
type Driver struct {
	UUIDs []string
	// TooOld is true if the plugin is older than gang.MinNodeRelease.
	TooOld bool
	// Problem is why the plugin's self-check fails, or empty.
	Problem string
	Disk    DiskPressure
	// HungMounts are the network mounts that do not respond.
	HungMounts []string
	// LiveLanes are the lanes that have processes or unflushed writes on the host. It is nil if the plugin does not
	// report them.
	LiveLanes []gang.LaneID
	// Uploading is true while the host has files or logs left to upload.
	Uploading bool
	// UploadsFailing is true while the host retries a failed upload.
	UploadsFailing bool
	Uploads        []PendingUpload
	Exits          []RecordedExit
	// Address is where ranks reach the host.
	Address string
	// Certificate and CA are the validity periods of the certificates with which the plugin connects.
	Certificate, CA auth.Validity
	// Spot is true if the host may be reclaimed. Notice is set once its termination time is known.
	Spot   bool
	Notice *SpotNotice
	// ShuttingDown is true while the host reboots or powers off. Its gangs have ShutdownIn left to save.
	ShuttingDown bool
	ShutdownIn   time.Duration
	// Plugin is the version of the driver plugin. ClockAhead is how far the host's clock is ahead of the leader's.
	// Both are displayed to operators.
	Plugin     string
	ClockAhead time.Duration
}

// PendingUpload describes files of an attempt that are on a host, and not yet in the blob store.
type PendingUpload struct {
	Gang    gang.ID
	Attempt int
	// Problem is why the upload has failed or is waiting for the store. Failing is true once it has failed, and is
	// being retried.
	Problem string
	Failing bool
	// SaveStep is the step of a local save of Member, or 0 for the attempt's other files.
	SaveStep, Member int
	// Resumable is true if the gang can resume from that save on the same nodes before the upload has ended.
	Resumable bool
}

// RecordedExit holds the last reports of a keeper that has exited. They may not have reached any leader.
type RecordedExit struct {
	Lane    gang.LaneID
	Reports []any
	// FailedAt is when a rank failed, according to the host's clock, or zero.
	FailedAt time.Time
}

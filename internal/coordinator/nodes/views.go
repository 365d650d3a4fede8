package nodes

import (
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// View is a node as Nomad shows it.
type View struct {
	ID   string
	Name string
	// Class is its Nomad node class.
	Class string
	// OtherJobs is true if it runs allocations other than lanes and system jobs without devices.
	OtherJobs bool
	// Ready: Nomad's status is ready. Down: Nomad has given the node up.
	Ready, Down, Eligible, Draining bool
	// Domains has one name for each level, widest first.
	Domains []string
	// Devices are the GPUs that Nomad can pin, by UUID, as it shows them: their
	// health is seconds old.
	Devices map[string]GPU
	// Capacity is what the node has for tasks beside GPUs, CoreMHz the CPU of one
	// of its cores, Foreign what other jobs hold of that; 0 where it is not known.
	// HeldBy names the job that holds a GPU, by the GPU's UUID.
	Capacity, Foreign cluster.Room
	CoreMHz           int
	HeldBy            map[string]string
	// Properties are what jobs can select on; nil for a node without GPUs.
	Properties *feasibility.Node
	// Versions are empty for a node without GPUs.
	Versions cluster.NodeVersions
}

// GPU is a GPU as its device plugin shows it, or showed it to Nomad.
type GPU struct {
	UUID  string
	Index int
	Model string
	// Variant is the suffix of its model. Only Nomad's view has it, where plugins of all versions name the product.
	Variant      string
	MemoryMiB    int
	Island, NUMA int
	Healthy      bool
	Reason       string
	// Failed: what runs on it cannot go on. Else an unhealthy GPU only takes nothing
	// new.
	Failed bool
	// Unresponsive means that NVML times out for it. It may still compute.
	Unresponsive bool
	// ForeignUse describes processes that are not known to be Nomad's, or is empty. Unless
	// ForeignUseCertain is true, they may belong to the lane that has the GPU.
	ForeignUse        string
	ForeignUseCertain bool
}

// SpotNotice says how long a spot host will still be there, and why not longer.
type SpotNotice struct {
	Left   time.Duration
	Reason string
}

// DiskPressure describes a nearly full file system of allocation directories. It is zero without pressure.
type DiskPressure struct {
	Problem string
	// Lane is the offender or the largest user, and Use what it holds. A Use without a Lane is partial output.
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
	// LiveLanes are the lanes that have processes or unflushed writes on the host; nil if the plugin does not say.
	LiveLanes []gang.LaneID
	// Uploading is true while the host has files or logs left to upload.
	Uploading bool
	// UploadsFailing is true while it retries a failed upload.
	UploadsFailing bool
	Uploads        []PendingUpload
	Exits          []RecordedExit
	// Address is where ranks reach the host.
	Address string
	// Certificate and CA are those with which it connects.
	Certificate, CA auth.Validity
	// Spot hosts may be taken away. Notice is there once it is known when.
	Spot   bool
	Notice *SpotNotice
	// ShuttingDown is true while the host reboots or powers off. Its gangs have ShutdownIn left to save.
	ShuttingDown bool
	ShutdownIn   time.Duration
	// Plugin is the version of the driver plugin; ClockAhead how far the host's clock
	// is before gangd's. They are for people to see.
	Plugin     string
	ClockAhead time.Duration
}

// PendingUpload is an attempt whose files are on a host, and not yet in the blob store.
type PendingUpload struct {
	Gang    gang.ID
	Attempt int
	// Problem says why it has failed or waits for the store. Failing is true once it has failed, and is retried.
	Problem string
	Failing bool
	// SaveStep is that of a local save of Member, or 0 for the attempt's other files.
	SaveStep, Member int
	// Resumable is true if the gang can resume from that save on the same nodes before the upload has ended.
	Resumable bool
}

// RecordedExit has the last reports of a keeper that has exited, which no leader may have received.
type RecordedExit struct {
	Lane    gang.LaneID
	Reports []any
	// FailedAt is when a rank failed by the host's clock, or zero.
	FailedAt time.Time
}

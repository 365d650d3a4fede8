package msg

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// OpenLane dispatches a lane's jobs through Nomad.
type OpenLane struct {
	Lane     gang.LaneID
	Template string
	// TemplateVersion is the same for all lanes of an attempt. It is 0 if the version is unknown, which selects the newest.
	TemplateVersion uint64
	Node            string
	UUIDs           []string
	Job             string
	// Overrides are the overrides of the gang that the lane is opened for, or nil.
	Overrides *gang.Overrides
	// ExtraMiB is added to the template's memory. It is negative on a small node.
	ExtraMiB int
}

// PurgeLane removes a lane's jobs from Nomad.
type PurgeLane struct {
	Lane gang.LaneID
	Job  string
}

// HoldNode runs a job on a node until the node's uploads end. It has no response. Instead, Nomad reports the node
// with OtherJobs once the job is placed.
type HoldNode struct{ Node string }

// LaneOpened is the response to OpenLane.
type LaneOpened struct {
	Lane    gang.LaneID
	Version uint64
	// Err wraps ErrTemplate or ErrTemplateVersion if that is the cause.
	Err error
}

// LanePurged is the response to PurgeLane.
type LanePurged struct {
	Lane gang.LaneID
	Err  error
}

// LaneJob is the state of a lane's parameterized job in Nomad, with its newest allocation.
type LaneJob struct {
	Job        string
	Lane       gang.LaneID
	Allocation string
	Node       string // the allocation's node
	Ended      bool   // the allocation is terminal
	Failed     bool   // the allocation ended unsuccessfully
	Ending     bool   // Nomad intends to end the allocation
	Stopped    bool   // a stop was requested
	Lost       bool   // Nomad only presumes that the allocation has ended, because the client is down
	Preempted  bool   // a job of higher priority preempted the allocation, as Message explains; may precede Ended
	Invalid    bool   // the node rejected the template's config
	WrongGPUs  bool   // the driver rejected the GPUs that Nomad assigned
	// MissingVariable is the path of a Nomad variable that the task is waiting for.
	MissingVariable string
	Message         string
}

// Live reports whether the lane has an allocation that Nomad intends to keep running.
func (j LaneJob) Live() bool { return j.Allocation != "" && !j.Ended && !j.Ending }

// Lane events from Nomad. LaneJobsListed lists the parameterized jobs of all lanes.
type (
	LaneJobsListed struct {
		Jobs []LaneJob
		// Age is how long ago the list was requested. It may lack lanes opened since.
		Age time.Duration
	}
	LaneJobChanged struct{ Job LaneJob }
	// LaneJobRemoved reports that a lane's parent or child job was purged or stopped.
	LaneJobRemoved struct{ Lane gang.LaneID }
	LaneBlocked    struct {
		Lane   gang.LaneID
		Reason string
		// Mismatch is true if the cause is specific to the template.
		Mismatch bool
	}
)

// LanesQueued replaces the list of lanes that wait in the batch queue of a Nomad node pool.
type LanesQueued struct {
	Pool  string
	Lanes []gang.LaneID
	// BypassDenied is true if new lanes must wait in that queue too.
	BypassDenied bool
}

// BlockedGroup is a task group of an ordinary Nomad job that Nomad cannot place.
type BlockedGroup struct {
	Namespace, Job string
	// Count is the number of allocations that wait. Need and Devices are per allocation.
	Count        int
	Need         gang.Need
	Devices      []feasibility.Device
	Requirements feasibility.Requirements
	// Exhausted is true if some node met the group's constraints, but lacked free resources.
	Exhausted bool
}

func (g *BlockedGroup) GPUs() (count int) {
	for _, d := range g.Devices {
		if d.IsGPU() {
			count += d.Count
		}
	}
	return count
}

// MissingDevice returns a device request that the node could not satisfy even if it were empty, or nil.
func (g *BlockedGroup) MissingDevice(n *feasibility.Node) *feasibility.Device {
	for i, d := range g.Devices {
		if !n.Offers(d) {
			return &g.Devices[i]
		}
	}
	return nil
}

// JobsBlocked replaces the list of blocked groups.
type JobsBlocked struct{ Groups []BlockedGroup }

func (JobsBlocked) input()    {}
func (LaneJobsListed) input() {}
func (LaneJobChanged) input() {}
func (LaneJobRemoved) input() {}
func (LaneBlocked) input()    {}
func (LanesQueued) input()    {}
func (LaneOpened) input()     {}
func (LanePurged) input()     {}
func (HoldNode) action()      {}
func (OpenLane) action()      {}
func (PurgeLane) action()     {}

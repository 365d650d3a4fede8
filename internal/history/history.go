// Package history describes a cluster and the gangs of a period, in the form that the simulator needs to replay them.
//
// Everything is derived from the gangs' records, so any gang that is still archived can be replayed. A history holds
// no commands, parameters or labels.
package history

import (
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// MaxGangs limits a history, because each archived gang takes a read of the blob store, and a replay holds all gangs
// in memory. It equals the simulator's default limit on the jobs of a trace.
const MaxGangs = 200_000

// Line is one line of an exported history, and has one of its fields set. The Setup comes first. A node set precedes
// the gangs that name it.
type Line struct {
	Setup *Setup              `json:"setup,omitempty"`
	Set   *cluster.SubsetSpec `json:"set,omitempty"`
	Gang  *Gang               `json:"gang,omitempty"`
	// Refusal says why the period cannot be exported. Such a line is the only one.
	Refusal string `json:"refusal,omitempty"`
}

// Setup is the nodes and the policy that a cluster has now, and the times that it has learned.
type Setup struct {
	// Now is the end of the period.
	Now      time.Time        `json:"now"`
	Rules    scheduler.Config `json:"rules"`
	Nodes    []Node           `json:"nodes"`
	Capacity capacity.Config  `json:"capacity"`
	LaneIdle time.Duration    `json:"lane_idle_ns"`
	// ParkedModels is the most models that a lane parks, or 0 if none parks any.
	ParkedModels int `json:"parked_models,omitempty"`
	// Loads and Wakes hold the learned times, keyed by gang.LoadKey.
	Loads map[string]time.Duration `json:"-"`
	Wakes map[string]time.Duration `json:"-"`
	// Templates holds what each template requires of a node.
	Templates map[string]feasibility.Requirements `json:"-"`
}

// Node is a node with GPUs.
type Node struct {
	cluster.Spec
	// Pool is the node's capacity pool, or "".
	Pool string `json:"pool,omitempty"`
	// Properties is what constraints are evaluated against. It is nil until Nomad has reported the node.
	Properties *feasibility.Node `json:"-"`
}

// Gang is what a gang asked for, the work that it turned out to need, and how it fared in the period.
type Gang struct {
	ID  gang.ID `json:"id"`
	Seq uint64  `json:"seq"`
	// Spec has only the fields that affect scheduling. Its Estimate is the owner's, the template's or 0, but never
	// one that the leader learned from other gangs.
	Spec *gang.Spec `json:"spec"`
	// Within names the node sets to which the gang's constraints restrict it.
	Within []string `json:"within,omitempty"`
	// Arrived is when the gang could first start, in Unix milliseconds. It may be before the period.
	Arrived int64 `json:"arrived"`
	// State is the gang's state at the end of the period. Ended is 0 unless that is terminal.
	State gang.State `json:"state"`
	Ended int64      `json:"ended,omitempty"`
	// Work is the gang's run time at its preferred size and speed 1, less what the scheduler's stops made it repeat. It
	// includes failed attempts, which more nodes would not have prevented. Done is the part before the period.
	Work time.Duration `json:"work_ns,omitempty"`
	Done time.Duration `json:"done_ns,omitempty"`
	// Partial means that the gang needed more than Work: it is unfinished, or it was cancelled in the queue.
	Partial bool `json:"partial,omitempty"`
	// RunningAtStart means that the gang held GPUs when the period began.
	RunningAtStart bool `json:"running_at_start,omitempty"`
	// ReportsSteps means that the gang's runner reports its progress.
	ReportsSteps bool `json:"reports_steps,omitempty"`
	// CustomCommand means that the gang overrides its template, so gangd learns no times from it.
	CustomCommand bool `json:"custom_command,omitempty"`
	// Load is the learned or configured load time of the gang's model, or nil if it is unknown. It is 0 for a gang
	// whose lanes keep no model loaded. Wake is the learned wake time, or 0.
	Load *time.Duration `json:"load_ns,omitempty"`
	Wake time.Duration  `json:"wake_ns,omitempty"`
	// Startup describes the gang's last start. It is nil if the gang never started.
	Startup *Startup `json:"startup,omitempty"`
	// Nodes lists the IDs of nodes that the gang used in the period.
	Nodes    []string `json:"nodes,omitempty"`
	Measured Measured `json:"measured"`
}

// Startup is the time from an attempt's placement until it ran.
type Startup struct {
	Took time.Duration `json:"took_ns"`
	// Cold means that a lane had to be opened.
	Cold bool `json:"cold,omitempty"`
	// Failed means that the attempt failed or was cancelled after Took, and never ran.
	Failed bool `json:"failed,omitempty"`
}

// Measured is what happened to a gang in the period.
type Measured struct {
	// Waited is the time in the queue, before the first start and between attempts.
	Waited time.Duration `json:"waited_ns,omitempty"`
	// Held is the GPU time, in GPU-seconds. As in usage reports, Loading is the part spent loading, restoring or
	// stopping, and Lost is the part that stops and failures destroyed.
	Held        float64 `json:"held_gpu_s,omitempty"`
	Loading     float64 `json:"loading_gpu_s,omitempty"`
	Lost        float64 `json:"lost_gpu_s,omitempty"`
	Preemptions int     `json:"preemptions,omitempty"`
}

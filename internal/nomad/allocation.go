package nomad

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// Nomad's client and desired statuses of an allocation.
const (
	ClientComplete = api.AllocClientStatusComplete
	ClientFailed   = api.AllocClientStatusFailed
	ClientLost     = api.AllocClientStatusLost
	DesiredStop    = api.AllocDesiredStatusStop
)

// Allocation is the Nomad allocation that runs a lane, as the Nomad servers last saw it.
type Allocation struct {
	ID string
	// Job is the ID of the lane's pinned parent job. Child is the ID of the dispatched job that owns the allocation.
	Job, Child string
	Lane       gang.LaneID
	Node       string
	// ClientStatus and DesiredStatus are Nomad's status strings. The constants above name only some of them.
	ClientStatus, DesiredStatus string
	// PreemptedBy is the ID of the higher-priority allocation for which Nomad preempted this one, or empty. It is set
	// before this allocation ends.
	PreemptedBy string
	// Failed is true if the task failed. Message is Nomad's explanation, or else the task's latest event.
	Failed  bool
	Message string
	// Invalid is true if the node rejected the task: its config does not match the driver's schema, a variable in the
	// config has no value on that node, or it combines an image with Apptainer's variables.
	Invalid bool
	// WrongGPUs is true if the driver rejected the GPUs that Nomad assigned.
	WrongGPUs bool
	// MissingVariable is the path of a Nomad variable that a template block is waiting for.
	MissingVariable string

	createIndex uint64
}

// Ended reports whether the Nomad servers consider the allocation terminal.
func (a Allocation) Ended() bool {
	switch a.ClientStatus {
	case ClientComplete, ClientFailed, ClientLost:
		return true
	}
	return false
}

// allocationWire holds the allocation fields that both Nomad's list responses and its events contain.
type allocationWire struct {
	foreignWire
	ClientDescription, DesiredDescription string
	PreemptedByAllocation                 string
	TaskStates                            map[string]taskWire
	CreateIndex                           uint64
}

type taskWire struct {
	Failed bool
	Events []taskEvent
}

// allocation converts w to an Allocation. It returns false if w does not belong to a lane.
func (w *allocationWire) allocation() (Allocation, bool) {
	parent, lane, ok := LaneOf(w.JobID)
	if !ok {
		return Allocation{}, false
	}
	a := Allocation{
		ID: w.ID, Job: parent, Child: w.JobID, Lane: lane, Node: w.NodeID,
		ClientStatus: w.ClientStatus, DesiredStatus: w.DesiredStatus,
		PreemptedBy: w.PreemptedByAllocation,
		Failed:      w.ClientStatus == ClientFailed,
		Message:     w.message(),
		createIndex: w.CreateIndex,
	}
	for _, task := range w.TaskStates {
		a.Failed = a.Failed || task.Failed
		a.WrongGPUs = slices.ContainsFunc(task.Events, taskEvent.wrongGPUs)
		a.MissingVariable = missingVariable(task.Events)
		a.Invalid = a.Invalid || slices.ContainsFunc(task.Events, taskEvent.rejectsTemplate)
	}
	return a, true
}

// message explains the allocation's state. In order of preference, it uses the preemption, the description of a lost
// allocation, the most informative task event, or the servers' description. A template has only one task.
func (w *allocationWire) message() string {
	if w.PreemptedByAllocation != "" {
		return fmt.Sprintf("preempted by Nomad for allocation %s of a higher-priority job", w.PreemptedByAllocation)
	}
	if w.ClientStatus == ClientLost && w.ClientDescription != "" {
		return w.ClientDescription
	}
	for _, task := range w.TaskStates {
		if len(task.Events) > 0 {
			return mostInformative(task.Events).String()
		}
	}
	return cmp.Or(w.ClientDescription, w.DesiredDescription)
}

// Child is a job that was dispatched from a lane's pinned parent. A lane has several only if two leaders dispatched
// it concurrently.
type Child struct {
	Job string
	// Allocation is the job's newest allocation, or nil if Nomad has placed none.
	Allocation *Allocation
	// Blocked is the reason why Nomad cannot place the job. It is empty if the job is not blocked.
	Blocked string
	// Mismatch is true if the cause of Blocked is specific to the template, such as a constraint that the node does
	// not meet. Lanes of other templates may still fit on the node.
	Mismatch bool
}

// LaneJob holds the Nomad jobs of one lane: the pinned parent and its dispatched children.
type LaneJob struct {
	// Job is the pinned parent's ID.
	Job  string
	Lane gang.LaneID
	// Gone is true if the pinned parent or a dispatched job was stopped or purged, whether by gangd or by an
	// operator. It is false for a parent without any dispatch yet, because that lane is still being opened.
	Gone     bool
	Children []Child
}

// Blocked returns the reason why Nomad cannot place the lane. It returns "" if the lane is placed or not evaluated yet.
func (l LaneJob) Blocked() string {
	for _, child := range l.Children {
		if child.Allocation == nil && child.Blocked != "" {
			return child.Blocked
		}
	}
	return ""
}

// listIndexes holds, for each list that was read from Nomad, the Raft index up to which the list is complete.
type listIndexes struct{ jobs, allocations, evaluations, nodes, foreign uint64 }

// listLanes lists all lanes in Nomad, sorted by job ID, and returns the Raft indexes of the lists that it read.
func (c *Client) listLanes(ctx context.Context) (lanes []LaneJob, indexes listIndexes, err error) {
	lanes, indexes.jobs, err = c.laneJobs(ctx)
	if err != nil {
		return nil, indexes, err
	}
	newest, index, err := c.newestAllocations(ctx)
	if err != nil {
		return nil, indexes, err
	}
	indexes.allocations = index
	// List evaluations after allocations, so that a lane that was placed in between is not reported as blocked.
	blocked, index, err := c.blockedChildren(ctx)
	if err != nil {
		return nil, indexes, err
	}
	indexes.evaluations = index
	for i := range lanes {
		for j := range lanes[i].Children {
			child := &lanes[i].Children[j]
			child.Allocation = newest[child.Job]
			child.Blocked = blocked[child.Job].Reason
			child.Mismatch = blocked[child.Job].Mismatch
		}
	}
	return lanes, indexes, nil
}

// LaneJobIDs returns the ID of each lane's parent job.
func (c *Client) LaneJobIDs(ctx context.Context) (map[gang.LaneID]string, error) {
	lanes, _, err := c.laneJobs(ctx)
	ids := make(map[gang.LaneID]string, len(lanes))
	for _, l := range lanes {
		ids[l.Lane] = l.Job
	}
	return ids, err
}

// laneJobs lists the jobs of all lanes, without their allocations, and returns the Raft index of the list.
func (c *Client) laneJobs(ctx context.Context) ([]LaneJob, uint64, error) {
	var found []laneJobBuilder
	// Nomad sorts the list by ID, so a parent's children directly follow it.
	index, err := listPages(ctx, api.QueryOptions{Prefix: gang.LanePrefix, Filter: notStopped}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		for _, stub := range stubs {
			parent, lane, ok := LaneOf(stub.ID)
			if !ok {
				continue
			}
			if len(found) == 0 || found[len(found)-1].Job != parent {
				found = append(found, laneJobBuilder{LaneJob: LaneJob{Job: parent, Lane: lane}})
			}
			found[len(found)-1].add(stub)
		}
		return meta, err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list the lanes' jobs: %w", err)
	}
	lanes := make([]LaneJob, len(found))
	for i, l := range found {
		lanes[i] = l.LaneJob
		lanes[i].Gone = l.gone()
	}
	return lanes, index, nil
}

// notStopped is a Nomad filter expression that excludes stopped jobs. There can be many: Nomad retains the job of
// every lane that closed in the last few hours.
const notStopped = `Stop != true`

// laneJobBuilder accumulates one lane's entries from the list of jobs that are not stopped.
type laneJobBuilder struct {
	LaneJob
	hasParent  bool // the list contains the parent
	dispatched int  // the number of children ever dispatched
}

func (l *laneJobBuilder) add(stub *api.JobListStub) {
	if stub.ID != l.Job {
		l.Children = append(l.Children, Child{Job: stub.ID})
		return
	}
	l.hasParent = true
	if stub.JobSummary != nil {
		l.dispatched = stub.JobSummary.Children.Sum() // the sum includes children that have ended
	}
}

func (l *laneJobBuilder) gone() bool {
	return !l.hasParent || len(l.Children) < l.dispatched
}

// laneFilter is a Nomad filter expression that selects the allocations or evaluations of lane jobs.
const laneFilter = `JobID matches "^gangd[.]"`

// newestAllocations returns the newest allocation of each dispatched lane job, keyed by job ID, and the Raft index of the list.
func (c *Client) newestAllocations(ctx context.Context) (map[string]*Allocation, uint64, error) {
	newest := make(map[string]*Allocation)
	index, err := listUnpaged(ctx, api.QueryOptions{Filter: laneFilter}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []allocationWire
		meta, err := c.api.Raw().Query("/v1/allocations", &page, opts)
		for _, wire := range page {
			a, ok := wire.allocation()
			if old := newest[a.Child]; ok && (old == nil || old.createIndex < a.createIndex) {
				newest[a.Child] = &a
			}
		}
		return meta, err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list the lanes' allocations: %w", err)
	}
	return newest, index, nil
}

// blockedChildren returns why Nomad cannot place each blocked lane job, keyed by job ID, and the Raft index of the list.
func (c *Client) blockedChildren(ctx context.Context) (map[string]LaneBlocked, uint64, error) {
	blocked := make(map[string]LaneBlocked)
	opts := api.QueryOptions{Filter: laneFilter + ` and Status == "blocked"`}
	index, err := listUnpaged(ctx, opts, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []evaluationWire
		meta, err := c.api.Raw().Query("/v1/evaluations", &page, opts)
		for _, e := range page {
			blocked[e.JobID] = LaneBlocked{Reason: e.reason(), Mismatch: e.mismatch()}
		}
		return meta, err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list blocked evaluations: %w", err)
	}
	return blocked, index, nil
}

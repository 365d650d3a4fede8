package nomad

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// Event is a change that Watch reports: one of the types below, JobsBlocked or LanesQueued.
type Event interface{ event() }

// Resync is a snapshot of all nodes, lanes and templates. It is the first event, and is sent again whenever events
// may have been missed. Anything that it does not list no longer exists.
type Resync struct {
	Nodes     []Node
	Lanes     []LaneJob
	Templates []TemplateChanged
	// Began is when the first list was requested. Reading a large cluster takes many seconds.
	Began time.Time
}

// NodeChanged reports a node's current state, after a change to the node or to its foreign usage.
type NodeChanged struct{ Node }

// NodeGone reports that a node was deregistered.
type NodeGone struct{ ID string }

// AllocationChanged reports the current state of a lane's allocation.
type AllocationChanged struct{ Allocation }

// LaneBlocked reports that Nomad cannot place a lane. Nomad may still place it later, unless the lane is purged. The
// event may be repeated.
type LaneBlocked struct {
	// Job is the ID of the pinned parent.
	Job    string
	Lane   gang.LaneID
	Reason string
	// Mismatch is true if the cause is specific to the template, such as a constraint that the node does not meet.
	// Lanes of other templates may still fit on the node.
	Mismatch bool
}

// LaneGone reports that a lane's pinned parent or dispatched job was stopped or purged, whether by gangd or by an
// operator. Nomad 1.6 sends no event for a purged parent.
type LaneGone struct {
	Job  string
	Lane gang.LaneID
}

// TemplateChanged reports that a parameterized job was registered, changed or stopped. The job need not be a gangd
// template. Nomad 1.6 sends no event for a purged job, so only a call of Template detects that.
type TemplateChanged struct {
	Name string
	// Version is Nomad's JobModifyIndex, which only grows.
	Version uint64
	// Placement is set by Watch for a valid template, and may be newer than Version.
	Placement *TemplatePlacement
}

func (Resync) event()            {}
func (NodeChanged) event()       {}
func (NodeGone) event()          {}
func (AllocationChanged) event() {}
func (LaneBlocked) event()       {}
func (LaneGone) event()          {}
func (TemplateChanged) event()   {}

// Snapshot returns the current nodes, lanes and templates.
func (c *Client) Snapshot(ctx context.Context) (Resync, error) {
	_, snapshot, err := c.resync(ctx)
	return snapshot, err
}

const (
	reconnectMin = 100 * time.Millisecond
	reconnectMax = 5 * time.Second
)

// Watch calls emit with a Resync and then with every change, in order and from one goroutine. It returns only when
// ctx ends. If the stream breaks, Watch reopens it and emits another Resync. A slow emit does not block Nomad, but
// may overflow the buffer and so cause a Resync.
func (c *Client) Watch(ctx context.Context, emit func(Event)) error {
	delays := retry.Exponential(reconnectMin, reconnectMax)
	resubscriptions := retry.Exponential(reconnectMin, reconnectMax)
	for {
		synced := false
		err := c.watchOnce(ctx, func(e Event) {
			synced = true
			c.watchFailing.Store(false)
			c.trackShared(e)
			emit(e)
		})
		if ctx.Err() != nil {
			return fmt.Errorf("watch Nomad: %w", ctx.Err())
		}
		if synced {
			delays.Reset()
		}
		if errors.Is(err, errNamespaceCreated) { // not a failure, but back off: it repeats while a Nomad server lags
			_ = retry.Sleep(ctx, resubscriptions.NextBackOff())
			continue
		}
		c.watchFailing.Store(true)
		wait := delays.NextBackOff()
		c.log.Warn("Nomad watch failed; retrying", "error", err, "wait", wait)
		_ = retry.Sleep(ctx, wait) // the loop checks ctx
	}
}

// WatchFailing reports whether Watch has lost its connection to Nomad.
func (c *Client) WatchFailing() bool { return c.watchFailing.Load() }

// watchOnce emits a Resync and then each change, until the stream breaks.
func (c *Client) watchOnce(ctx context.Context, emit func(Event)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Open the stream before reading the lists, so that no change is missed in between. Nomad buffers only its last
	// 100 events for late subscribers.
	stream, err := c.subscribe(ctx)
	if err != nil {
		return err
	}
	t, snapshot, err := c.resync(ctx)
	if err == nil {
		_, err = c.addPlacements(ctx, snapshot)
	}
	if err != nil {
		return err
	}
	emit(snapshot)
	reconciler := newReconciler(c)
	blocked := c.watchBlocked(ctx)
	queued := c.watchBatchQueues(ctx)
	nodeLists := c.pollNodes(ctx)
	for {
		var batch batch
		var open bool
		translate := t.translate
		select {
		case batch, open = <-stream.ownEvents:
			if !open {
				c.restrictIfDenied(stream.err)
				return stream.err
			}
		case list := <-blocked.lists:
			emit(list)
		case list := <-queued:
			emit(list)
		case list := <-nodeLists:
			for _, id := range t.unlistedNodes(list) {
				emit(t.removeNode(id))
			}
		case <-reconciler.timer.C:
			reconciler.start(ctx)
		case list := <-reconciler.result:
			reconciler.finish(list, t, emit)
		case batch = <-reconciler.unlessListing(stream.allEvents):
			reconciler.observe(batch)
			blocked.observe(batch)
			translate = t.foreignEvent
		}
		for _, raw := range batch.Events {
			event, err := c.addPlacements(ctx, translate(raw))
			if err != nil {
				return err
			}
			if event != nil {
				emit(event)
			}
		}
	}
}

func (c *Client) resync(ctx context.Context) (*translator, Resync, error) {
	started := time.Now()
	lanes, indexes, err := c.listLanes(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	nodes, index, err := c.listNodes(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	indexes.nodes = index
	foreign, index, err := c.listForeign(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	indexes.foreign = index
	// List templates after the lane jobs. The stream is applied from the index of that earlier list, so it also
	// reports any change in between.
	templates, err := c.listTemplates(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	t := &translator{listed: indexes, nodes: make(map[string]uint64, len(nodes)), withGPUs: make(map[string]Node), foreign: foreign, cache: &c.knownNodes}
	snapshot := Resync{Lanes: lanes, Nodes: make([]Node, len(nodes)), Templates: templates, Began: started}
	for i, wire := range nodes {
		t.nodes[wire.ID] = wire.ModifyIndex
		snapshot.Nodes[i] = t.node(wire)
	}
	return t, snapshot, nil
}

// templateFilter is a Nomad filter expression that selects the jobs that could be templates. A filter cannot test
// whether a job is parameterized. The ParentID test excludes dispatched jobs and the launches of periodic jobs.
const templateFilter = `Type == "batch" and ParentID == "" and Stop != true and ID not matches "^gangd[.]"`

// listTemplates lists the versions of all parameterized jobs.
func (c *Client) listTemplates(ctx context.Context) (found []TemplateChanged, err error) {
	_, err = listPages(ctx, api.QueryOptions{Filter: templateFilter}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		for _, stub := range stubs {
			if stub.ParameterizedJob {
				found = append(found, TemplateChanged{Name: stub.ID, Version: stub.JobModifyIndex})
			}
		}
		return meta, err
	})
	if err != nil {
		return nil, fmt.Errorf("list templates: %w", err)
	}
	return found, nil
}

// translator converts raw stream events to Events. It drops events that are older than the state that was already emitted.
type translator struct {
	// listed holds the Raft indexes of the lists. Events up to those indexes are stale.
	listed listIndexes
	// nodes holds the ModifyIndex of each node's last known state. It can be newer than listed.nodes, because nodes
	// are read one by one after the list.
	nodes map[string]uint64
	// withGPUs holds the last emitted state of each node that has GPUs. foreign holds the foreign usage of all nodes.
	withGPUs map[string]Node
	foreign  *foreignUsage
	cache    *nodeCache
}

// translate returns the Event for raw, or nil if raw is irrelevant or stale.
func (t *translator) translate(raw rawEvent) Event {
	switch p := raw.Payload; {
	case p.Node != nil && raw.Index > t.listed.nodes:
		return t.nodeEvent(raw, p.Node)
	case p.Allocation != nil && raw.Index > t.listed.allocations:
		if a, ok := p.Allocation.allocation(); ok {
			return AllocationChanged{a}
		}
	case p.Evaluation != nil:
		return t.evaluationEvent(raw, p.Evaluation)
	case p.Job != nil && raw.Index > t.listed.jobs:
		return jobEvent(p.Job)
	}
	return nil
}

func isLaneEvent(raw rawEvent) bool {
	for _, key := range raw.FilterKeys {
		if _, _, ok := LaneOf(key); ok {
			return true
		}
	}
	return false
}

func (t *translator) nodeEvent(raw rawEvent, wire *nodeWire) Event {
	if raw.Type == typeNodeDeregistration {
		return t.removeNode(wire.ID)
	}
	if wire.ModifyIndex < t.nodes[wire.ID] {
		return nil
	}
	t.nodes[wire.ID] = wire.ModifyIndex
	t.cache.set(wire.ID, wire)
	return NodeChanged{t.node(wire)}
}

func (t *translator) removeNode(id string) NodeGone {
	delete(t.nodes, id)
	t.cache.set(id, nil)
	delete(t.withGPUs, id)
	return NodeGone{ID: id}
}

// node converts wire to a Node with its foreign usage, and updates withGPUs.
func (t *translator) node(wire *nodeWire) Node {
	n := wire.node()
	n.Foreign = t.foreign.onNode(n.ID)
	if len(n.Devices) > 0 {
		t.withGPUs[n.ID] = n
	} else {
		delete(t.withGPUs, n.ID)
	}
	return n
}

// foreignEvent returns a NodeChanged if raw changes the foreign usage of a node with GPUs, or else nil.
func (t *translator) foreignEvent(raw rawEvent) Event {
	if raw.Payload.Allocation == nil || raw.Index <= t.listed.foreign {
		return nil
	}
	changedNode := t.foreign.update(&raw.Payload.Allocation.foreignWire)
	n, has := t.withGPUs[changedNode]
	if !has {
		return nil
	}
	n.Foreign = t.foreign.onNode(n.ID)
	t.withGPUs[n.ID] = n
	return NodeChanged{n}
}

func (t *translator) evaluationEvent(raw rawEvent, e *evaluationWire) Event {
	job, lane, ok := LaneOf(e.JobID)
	switch {
	case !ok:
		return nil
	case e.TriggeredBy == triggerDeregister:
		// This evaluation means that the job was stopped, so compare it with the index of the job list.
		if raw.Index > t.listed.jobs {
			return LaneGone{Job: job, Lane: lane}
		}
	case e.unplaced() && raw.Index > t.listed.evaluations:
		return LaneBlocked{Job: job, Lane: lane, Reason: e.reason(), Mismatch: e.mismatch()}
	}
	return nil
}

type jobWire struct {
	ID, ParentID     string
	Stop             bool
	Dispatched       bool
	ParameterizedJob *struct{}
	JobModifyIndex   uint64
}

func jobEvent(j *jobWire) Event {
	if job, lane, ok := LaneOf(j.ID); ok {
		if j.Stop {
			return LaneGone{Job: job, Lane: lane}
		}
		return nil
	}
	if j.ParameterizedJob == nil || j.Dispatched {
		return nil
	}
	return TemplateChanged{Name: j.ID, Version: j.JobModifyIndex}
}

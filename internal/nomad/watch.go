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

// Event is one of the types below.
type Event interface{ event() }

// Resync is all there is. It comes first, and whenever events may have been
// missed: what it does not name is gone.
type Resync struct {
	Nodes     []Node
	Lanes     []LaneJob
	Templates []TemplateChanged
	// Began is when the first list was requested. Reading a large cluster takes many seconds.
	Began time.Time
}

// NodeChanged is a node as it is now, or what other jobs hold of it.
type NodeChanged struct{ Node }

// NodeGone is a node that was deregistered.
type NodeGone struct{ ID string }

// AllocationChanged is an allocation of a lane as it is now.
type AllocationChanged struct{ Allocation }

// LaneBlocked is a lane for which Nomad has no place, or no longer has. It
// may place it later: purge the lane to keep it from that. It is told once or
// more.
type LaneBlocked struct {
	// Job is the pinned parent.
	Job    string
	Lane   gang.LaneID
	Reason string
	// Mismatch is true if the cause is specific to the template.
	Mismatch bool
}

// LaneGone is a lane whose pinned parent or dispatched job was stopped or
// purged, by whomever. (Nomad 1.6 does not tell of a purged parent.)
type LaneGone struct {
	Job  string
	Lane gang.LaneID
}

// TemplateChanged is a parameterized job that was registered, changed, or
// stopped; it may be no template of ours. (Nomad 1.6 does not tell of a purged
// one: Template does.)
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

// All is all that there is now.
func (c *Client) All(ctx context.Context) (Resync, error) {
	_, all, err := c.resync(ctx)
	return all, err
}

const (
	reconnectMin = 100 * time.Millisecond
	reconnectMax = 5 * time.Second
)

// Watch calls emit with a Resync and then with every change, in order and
// from one goroutine, until ctx ends, which is the only error. A stream that
// breaks is opened again, with another Resync. An emit that takes long holds
// up no one but may cost a Resync.
func (c *Client) Watch(ctx context.Context, emit func(Event)) error {
	delays := retry.Exponential(reconnectMin, reconnectMax)
	resubscriptions := retry.Exponential(reconnectMin, reconnectMax)
	for {
		synced := false
		err := c.follow(ctx, func(e Event) {
			synced = true
			c.watchFails.Store(false)
			c.trackShared(e)
			emit(e)
		})
		if ctx.Err() != nil {
			return fmt.Errorf("watch Nomad: %w", ctx.Err())
		}
		if synced {
			delays.Reset()
		}
		if errors.Is(err, errNamespaceCreated) { // not a failure, but it repeats while a server lags
			_ = retry.Sleep(ctx, resubscriptions.NextBackOff())
			continue
		}
		c.watchFails.Store(true)
		wait := delays.NextBackOff()
		c.log.Warn("Nomad watch failed; retrying", "error", err, "wait", wait)
		_ = retry.Sleep(ctx, wait) // the loop checks ctx
	}
}

// WatchFails reports whether Watch has lost Nomad.
func (c *Client) WatchFails() bool { return c.watchFails.Load() }

// follow emits what is there and then what changes, until the stream breaks.
func (c *Client) follow(ctx context.Context, emit func(Event)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The stream is opened before the lists are read, so that no change falls
	// between: Nomad keeps only its last 100 events for those who come late.
	stream, err := c.subscribe(ctx)
	if err != nil {
		return err
	}
	t, all, err := c.resync(ctx)
	if err == nil {
		_, err = c.complete(ctx, all)
	}
	if err != nil {
		return err
	}
	emit(all)
	others := newReconciler(c)
	blocked := c.watchBlocked(ctx)
	nodeLists := c.pollNodes(ctx)
	for {
		var batch batch
		var open bool
		translate := t.translate
		select {
		case batch, open = <-stream.own:
			if !open {
				c.narrow(stream.err)
				return stream.err
			}
		case list := <-blocked.lists:
			emit(list)
		case list := <-nodeLists:
			for _, id := range t.unlisted(list) {
				emit(t.removeNode(id))
			}
		case <-others.timer.C:
			others.start(ctx)
		case list := <-others.result:
			others.finish(list, t, emit)
		case batch = <-others.unlessListing(stream.all):
			others.observe(batch)
			blocked.observe(batch)
			translate = t.foreignEvent
		}
		for _, raw := range batch.Events {
			event, err := c.complete(ctx, translate(raw))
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
	began := time.Now()
	lanes, at, err := c.lanes(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	nodes, index, err := c.nodes(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	at.nodes = index
	others, index, err := c.foreign(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	at.foreign = index
	// After the other jobs: what changed in between is told by the stream too.
	templates, err := c.templates(ctx)
	if err != nil {
		return nil, Resync{}, err
	}
	t := &translator{told: at, nodes: make(map[string]uint64, len(nodes)), withGPUs: make(map[string]Node), others: others, cache: &c.knownNodes}
	all := Resync{Lanes: lanes, Nodes: make([]Node, len(nodes)), Templates: templates, Began: began}
	for i, wire := range nodes {
		t.nodes[wire.ID] = wire.ModifyIndex
		all.Nodes[i] = t.node(wire)
	}
	return t, all, nil
}

// templateFilter selects jobs that could be templates, in Nomad's filter
// language, which cannot ask whether a job is parameterized. What was
// dispatched, or started by a schedule, has a parent.
const templateFilter = `Type == "batch" and ParentID == "" and Stop != true and ID not matches "^gangd[.]"`

// templates lists the versions of all parameterized jobs.
func (c *Client) templates(ctx context.Context) (found []TemplateChanged, err error) {
	_, err = pages(ctx, api.QueryOptions{Filter: templateFilter}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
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

// translator makes events of the stream's.
type translator struct {
	// told is what the lists said already: older events would go back behind
	// them.
	told indexes
	// nodes has the index of each node's last known state: nodes are read one
	// by one, after their list.
	nodes map[string]uint64
	// withGPUs are the nodes that have GPUs, as they were told last, and others
	// what other jobs hold of all nodes.
	withGPUs map[string]Node
	others   *census
	cache    *nodeCache
}

// translate returns nil for what is of no interest.
func (t *translator) translate(raw rawEvent) Event {
	switch p := raw.Payload; {
	case p.Node != nil && raw.Index > t.told.nodes:
		return t.nodeEvent(raw, p.Node)
	case p.Allocation != nil && raw.Index > t.told.allocations:
		if a, ok := p.Allocation.allocation(); ok {
			return AllocationChanged{a}
		}
	case p.Evaluation != nil:
		return t.evaluationEvent(raw, p.Evaluation)
	case p.Job != nil && raw.Index > t.told.jobs:
		return jobEvent(p.Job)
	}
	return nil
}

func ofLane(raw rawEvent) bool {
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

// node is a node with what other jobs hold of it.
func (t *translator) node(wire *nodeWire) Node {
	n := wire.node()
	n.Foreign = t.others.on(n.ID)
	if len(n.Devices) > 0 {
		t.withGPUs[n.ID] = n
	} else {
		delete(t.withGPUs, n.ID)
	}
	return n
}

// foreignEvent returns nil unless what other jobs hold of a node with GPUs has
// changed.
func (t *translator) foreignEvent(raw rawEvent) Event {
	if raw.Payload.Allocation == nil || raw.Index <= t.told.foreign {
		return nil
	}
	n, has := t.withGPUs[t.others.take(&raw.Payload.Allocation.foreignWire)]
	if !has {
		return nil
	}
	n.Foreign = t.others.on(n.ID)
	t.withGPUs[n.ID] = n
	return NodeChanged{n}
}

func (t *translator) evaluationEvent(raw rawEvent, e *evaluationWire) Event {
	job, lane, ok := LaneOf(e.JobID)
	switch {
	case !ok:
		return nil
	case e.TriggeredBy == byDeregister:
		// Says of the job that it is gone.
		if raw.Index > t.told.jobs {
			return LaneGone{Job: job, Lane: lane}
		}
	case e.unplaced() && raw.Index > t.told.evaluations:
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

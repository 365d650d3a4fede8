package simtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// heartbeatTTL is how long Nomad's servers wait for a client's heartbeat before they mark its node down.
	heartbeatTTL = 12 * time.Second
)

var templates = []string{"ddim", "script"}

var (
	errNomadDown = errors.New("500: No cluster leader")
	errLaneOver  = errors.New("the lane is over")
)

// fakeNomad simulates Nomad: the lanes' jobs, their allocations, and an event stream that can break.
type fakeNomad struct {
	w          *world
	jobs       map[string]*laneJob
	allocCount int // number of allocations created so far
	watchers   []*watcher
	// version is the templates' current version, and oldestVersion is the oldest that Nomad still has.
	version, oldestVersion uint64
	down                   bool // the servers fail all calls
	stopped                bool // the templates are stopped
	// stoppedJobs holds the jobs that were stopped and cannot be reopened. It is nil if Nomad garbage-collects them at once.
	stoppedJobs map[string]bool
}

// laneJob is a lane's pinned parent job and the allocations dispatched from it.
type laneJob struct {
	id          string
	order       msg.OpenLane
	version     uint64
	allocations []*allocation
	purged      bool
}

// phase is an allocation's status according to Nomad's servers.
type phase int

const (
	pending phase = iota
	running
	ended
	lost
)

type allocation struct {
	id      string
	job     *laneJob
	node    *node
	phase   phase
	stop    bool // its desired status is "stop"
	stopped bool // it ended because it was stopped
	// preempted is true if Nomad evicted the allocation for a job with a higher priority.
	preempted bool
	failed    bool
	invalid   bool // the node rejected the template's config
	message   string
	keeper    *keeper // nil until the task starts
}

// open registers a lane's job and dispatches it. It is idempotent.
func (o *fakeNomad) open(a msg.OpenLane) (uint64, error) {
	if o.down {
		return 0, errNomadDown
	}
	if j := o.jobs[a.Job]; j != nil {
		return j.version, nil
	}
	if o.stoppedJobs[a.Job] {
		return 0, errLaneOver
	}
	if _, err := o.template(a.Template); err != nil {
		return 0, err
	}
	if a.TemplateVersion != 0 && a.TemplateVersion < o.oldestVersion {
		return 0, fmt.Errorf("open lane: %w", msg.ErrTemplateVersion)
	}
	j := &laneJob{id: a.Job, order: a, version: cmp.Or(a.TemplateVersion, o.version)}
	o.jobs[a.Job] = j
	o.w.recordJobState(a.Lane, jobPending)
	o.place(j)
	return j.version, nil
}

// place creates an allocation for a job. It starts once Nomad considers its GPUs free.
func (o *fakeNomad) place(j *laneJob) {
	o.allocCount++
	al := &allocation{id: fmt.Sprintf("alloc-%d", o.allocCount), job: j, node: o.w.nodeOf(j.order.Node)}
	j.allocations = append(j.allocations, al)
	o.w.after(o.w.between(time.Millisecond, 30*time.Millisecond), func() { o.schedule(al, true) })
}

func (o *fakeNomad) schedule(al *allocation, first bool) {
	j := al.job
	switch {
	case j.purged || al.phase != pending || al.stop:
		return
	case al.node.nomadStatus != ready || o.inUse(al):
		if first {
			o.w.events++
			o.emit(msg.LaneBlocked{Lane: j.order.Lane, Reason: "no node has its GPUs free"})
		}
		o.w.after(250*time.Millisecond, func() { o.schedule(al, false) })
		return
	}
	o.w.events++
	al.phase = running
	o.w.recordJobState(j.order.Lane, jobRunning)
	o.changed(al)
	al.node.viaNomad(func() { al.node.startTask(al) })
}

// inUse reports whether Nomad has assigned one of the allocation's GPUs to another.
func (o *fakeNomad) inUse(al *allocation) bool {
	for _, other := range al.node.allocations {
		if other != al && other.phase == running && slices.ContainsFunc(other.job.order.UUIDs, func(u string) bool { return slices.Contains(al.job.order.UUIDs, u) }) {
			return true
		}
	}
	al.node.allocations = append(slices.DeleteFunc(al.node.allocations, func(a *allocation) bool { return a.phase >= ended }), al)
	return false
}

// purge removes a lane's job and stops its allocations.
func (o *fakeNomad) purge(id string) error {
	if o.down {
		return errNomadDown
	}
	if j := o.jobs[id]; j != nil {
		o.end(j)
		o.w.recordJobState(j.order.Lane, jobNone)
		o.stopAll(j)
	}
	return nil
}

func (o *fakeNomad) end(j *laneJob) {
	j.purged = true
	delete(o.jobs, j.id)
	if o.stoppedJobs != nil {
		o.stoppedJobs[j.id] = true
	}
}

func (o *fakeNomad) stopAll(j *laneJob) {
	for _, al := range j.allocations {
		o.stop(al)
	}
}

// stop asks an allocation to end.
func (o *fakeNomad) stop(al *allocation) {
	if al.stop {
		return
	}
	al.stop = true
	if al.phase == pending {
		al.phase = ended
		return
	}
	al.node.viaNomad(func() { al.node.stopTask(al) })
}

// taskEnded handles a client's report that a task has ended.
func (o *fakeNomad) taskEnded(al *allocation, failed bool, message string) {
	if al.phase != running && al.phase != lost {
		return
	}
	al.phase = ended
	al.failed = failed && !al.stop
	al.message = cmp.Or(al.message, message)
	al.stopped = al.stop
	o.w.events++
	o.w.recordJobState(al.job.order.Lane, jobEnded)
	o.changed(al)
	if !al.stop {
		o.replace(al)
	}
}

// replace sometimes places a replacement for an allocation that has ended.
func (o *fakeNomad) replace(al *allocation) {
	if !al.job.purged && o.w.oneIn(o.w.faultRates.replaced) {
		o.w.counts["allocations replaced"]++
		o.place(al.job)
	}
}

// nodeLost marks a node down after missed heartbeats.
func (o *fakeNomad) nodeLost(n *node) {
	n.nomadStatus = down
	n.changed()
}

func (al *allocation) view() msg.LaneJob {
	return msg.LaneJob{
		Job: al.job.id, Lane: al.job.order.Lane, Allocation: al.id, Node: al.node.id, Ended: al.phase >= ended, Ending: al.stop, Lost: al.phase == lost,
		Failed: al.failed, Stopped: al.stopped, Preempted: al.preempted, Invalid: al.invalid, Message: al.message,
	}
}

func (o *fakeNomad) changed(al *allocation) { o.emit(msg.LaneJobChanged{Job: al.view()}) }

// watcher is a term's subscription to the event stream.
type watcher struct {
	*term
	pipe pipe
}

// watch sends a term the full state, and then every change.
func (o *fakeNomad) watch(t *term) {
	v := &watcher{term: t, pipe: pipe{from: atNomad, to: t.place}}
	o.watchers = slices.DeleteFunc(o.watchers, func(v *watcher) bool { return v.over || !v.up || v.agent.term != v.term })
	o.watchers = append(o.watchers, v)
	o.resync(v)
}

// resync sends the full state, as happens at startup and after missed events.
func (o *fakeNomad) resync(v *watcher) {
	var views []msg.NodeView
	for _, n := range o.w.nodes {
		if !n.outside {
			views = append(views, n.view())
		}
	}
	var jobs []msg.LaneJob
	for _, id := range slices.Sorted(maps.Keys(o.jobs)) {
		j := o.jobs[id]
		view := msg.LaneJob{Job: id, Lane: j.order.Lane}
		for _, al := range j.allocations {
			if al.phase != pending {
				view = al.view()
			}
		}
		jobs = append(jobs, view)
	}
	for _, name := range templates {
		o.deliver(v, msg.TemplateSeen{Name: name, Version: o.version})
	}
	o.deliver(v, msg.NodesListed{Nodes: views})
	o.deliver(v, msg.LaneJobsListed{Jobs: jobs})
}

func (o *fakeNomad) deliver(v *watcher, in msg.Input) {
	arrive := v.whileAlive(func() {
		o.w.events++
		v.observe(in)
	})
	o.w.send(&v.pipe, arrive)
}

// emit sends a change to all watchers. A stream may break and resync, and an event may be delivered twice.
func (o *fakeNomad) emit(in msg.Input) {
	for _, v := range o.watchers {
		if v.over {
			continue
		}
		if o.w.oneIn(o.w.faultRates.eventsLost) {
			o.w.counts["event streams broken"]++
			v.pipe.closed = true
			v.pipe = pipe{from: atNomad, to: v.place}
			o.w.after(o.w.between(100*time.Millisecond, time.Second), func() { o.resync(v) })
			continue
		}
		o.deliver(v, in)
		if o.w.oneIn(o.w.faultRates.eventsTwice) {
			o.deliver(v, in)
		}
	}
}

// changeTemplates simulates an operator's `nomad job run`. Nomad may keep the previous version.
func (o *fakeNomad) changeTemplates() {
	o.version++
	o.oldestVersion = o.version - uint64(o.w.rng.IntN(2))
	for _, name := range templates {
		o.emit(msg.TemplateSeen{Name: name, Version: o.version})
	}
}

// preempt makes Nomad evict an allocation. The event may arrive before or after the task ends.
func (o *fakeNomad) preempt(al *allocation) {
	al.preempted = true
	al.message = "preempted"
	if o.w.rng.IntN(2) == 0 {
		o.changed(al)
	}
	o.stop(al)
}

// stopJob simulates an operator's `nomad job stop`.
func (o *fakeNomad) stopJob(id string) {
	j := o.jobs[id]
	o.end(j)
	o.emit(msg.LaneJobRemoved{Lane: j.order.Lane})
	o.stopAll(j)
}

// lanes returns the lanes that have jobs, sorted by job ID.
func (o *fakeNomad) lanes() []gang.LaneID {
	var out []gang.LaneID
	for _, id := range slices.Sorted(maps.Keys(o.jobs)) {
		out = append(out, o.jobs[id].order.Lane)
	}
	return out
}

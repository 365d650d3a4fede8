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
func (nomad *fakeNomad) open(a msg.OpenLane) (uint64, error) {
	if nomad.down {
		return 0, errNomadDown
	}
	if j := nomad.jobs[a.Job]; j != nil {
		return j.version, nil
	}
	if nomad.stoppedJobs[a.Job] {
		return 0, errLaneOver
	}
	if _, err := nomad.template(a.Template); err != nil {
		return 0, err
	}
	if a.TemplateVersion != 0 && a.TemplateVersion < nomad.oldestVersion {
		return 0, fmt.Errorf("open lane: %w", msg.ErrTemplateVersion)
	}
	j := &laneJob{id: a.Job, order: a, version: cmp.Or(a.TemplateVersion, nomad.version)}
	nomad.jobs[a.Job] = j
	nomad.w.recordJobState(a.Lane, jobPending)
	nomad.place(j)
	return j.version, nil
}

// place creates an allocation for a job. It starts once Nomad considers its GPUs free.
func (nomad *fakeNomad) place(j *laneJob) {
	nomad.allocCount++
	al := &allocation{id: fmt.Sprintf("alloc-%d", nomad.allocCount), job: j, node: nomad.w.nodeOf(j.order.Node)}
	j.allocations = append(j.allocations, al)
	nomad.w.after(nomad.w.between(time.Millisecond, 30*time.Millisecond), func() { nomad.schedule(al, true) })
}

func (nomad *fakeNomad) schedule(al *allocation, first bool) {
	j := al.job
	switch {
	case j.purged || al.phase != pending || al.stop:
		return
	case al.node.nomadStatus != ready || nomad.inUse(al):
		if first {
			nomad.w.events++
			nomad.emit(msg.LaneBlocked{Lane: j.order.Lane, Reason: "no node has its GPUs free"})
		}
		nomad.w.after(250*time.Millisecond, func() { nomad.schedule(al, false) })
		return
	}
	nomad.w.events++
	al.phase = running
	nomad.w.recordJobState(j.order.Lane, jobRunning)
	nomad.emitChange(al)
	al.node.viaNomad(func() { al.node.startTask(al) })
}

// inUse reports whether Nomad has assigned one of the allocation's GPUs to another.
func (nomad *fakeNomad) inUse(al *allocation) bool {
	for _, other := range al.node.allocations {
		if other != al && other.phase == running && slices.ContainsFunc(other.job.order.UUIDs, func(u string) bool { return slices.Contains(al.job.order.UUIDs, u) }) {
			return true
		}
	}
	al.node.allocations = append(slices.DeleteFunc(al.node.allocations, func(a *allocation) bool { return a.phase >= ended }), al)
	return false
}

// purge removes a lane's job and stops its allocations.
func (nomad *fakeNomad) purge(id string) error {
	if nomad.down {
		return errNomadDown
	}
	if j := nomad.jobs[id]; j != nil {
		nomad.end(j)
		nomad.w.recordJobState(j.order.Lane, jobNone)
		nomad.stopAll(j)
	}
	return nil
}

func (nomad *fakeNomad) end(j *laneJob) {
	j.purged = true
	delete(nomad.jobs, j.id)
	if nomad.stoppedJobs != nil {
		nomad.stoppedJobs[j.id] = true
	}
}

func (nomad *fakeNomad) stopAll(j *laneJob) {
	for _, al := range j.allocations {
		nomad.stop(al)
	}
}

// stop asks an allocation to end.
func (nomad *fakeNomad) stop(al *allocation) {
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
func (nomad *fakeNomad) taskEnded(al *allocation, failed bool, message string) {
	if al.phase != running && al.phase != lost {
		return
	}
	al.phase = ended
	al.failed = failed && !al.stop
	al.message = cmp.Or(al.message, message)
	al.stopped = al.stop
	nomad.w.events++
	nomad.w.recordJobState(al.job.order.Lane, jobEnded)
	nomad.emitChange(al)
	if !al.stop {
		nomad.replace(al)
	}
}

// replace sometimes places a replacement for an allocation that has ended.
func (nomad *fakeNomad) replace(al *allocation) {
	if !al.job.purged && nomad.w.oneIn(nomad.w.faultRates.allocationsReplaced) {
		nomad.w.counts["allocations replaced"]++
		nomad.place(al.job)
	}
}

// nodeLost marks a node down after missed heartbeats.
func (nomad *fakeNomad) nodeLost(n *node) {
	n.nomadStatus = down
	n.emitChange()
}

func (al *allocation) view() msg.LaneJob {
	return msg.LaneJob{
		Job: al.job.id, Lane: al.job.order.Lane, Allocation: al.id, Node: al.node.id, Ended: al.phase >= ended, Ending: al.stop, Lost: al.phase == lost,
		Failed: al.failed, Stopped: al.stopped, Preempted: al.preempted, Invalid: al.invalid, Message: al.message,
	}
}

func (nomad *fakeNomad) emitChange(al *allocation) { nomad.emit(msg.LaneJobChanged{Job: al.view()}) }

// watcher is a term's subscription to the event stream.
type watcher struct {
	*term
	pipe pipe
}

// watch sends a term the full state, and then every change.
func (nomad *fakeNomad) watch(t *term) {
	v := &watcher{term: t, pipe: pipe{from: atNomad, to: t.place}}
	nomad.watchers = slices.DeleteFunc(nomad.watchers, func(v *watcher) bool { return v.over || !v.up || v.agent.term != v.term })
	nomad.watchers = append(nomad.watchers, v)
	nomad.resync(v)
}

// resync sends the full state, as happens at startup and after missed events.
func (nomad *fakeNomad) resync(v *watcher) {
	var views []msg.NodeView
	for _, n := range nomad.w.nodes {
		if !n.outsidePool {
			views = append(views, n.view())
		}
	}
	var jobs []msg.LaneJob
	for _, id := range slices.Sorted(maps.Keys(nomad.jobs)) {
		j := nomad.jobs[id]
		view := msg.LaneJob{Job: id, Lane: j.order.Lane}
		for _, al := range j.allocations {
			if al.phase != pending {
				view = al.view()
			}
		}
		jobs = append(jobs, view)
	}
	for _, name := range templates {
		nomad.deliver(v, msg.TemplateSeen{Name: name, Version: nomad.version})
	}
	nomad.deliver(v, msg.NodesListed{Nodes: views})
	nomad.deliver(v, msg.LaneJobsListed{Jobs: jobs})
}

func (nomad *fakeNomad) deliver(v *watcher, in msg.Input) {
	arrive := v.whileAlive(func() {
		nomad.w.events++
		v.observe(in)
	})
	nomad.w.send(&v.pipe, arrive)
}

// emit sends a change to all watchers. A stream may break and resync, and an event may be delivered twice.
func (nomad *fakeNomad) emit(in msg.Input) {
	for _, v := range nomad.watchers {
		if v.over {
			continue
		}
		if nomad.w.oneIn(nomad.w.faultRates.eventsLost) {
			nomad.w.counts["event streams broken"]++
			v.pipe.closed = true
			v.pipe = pipe{from: atNomad, to: v.place}
			nomad.w.after(nomad.w.between(100*time.Millisecond, time.Second), func() { nomad.resync(v) })
			continue
		}
		nomad.deliver(v, in)
		if nomad.w.oneIn(nomad.w.faultRates.eventsTwice) {
			nomad.deliver(v, in)
		}
	}
}

// changeTemplates simulates an operator's `nomad job run`. Nomad may keep the previous version.
func (nomad *fakeNomad) changeTemplates() {
	nomad.version++
	nomad.oldestVersion = nomad.version - uint64(nomad.w.rng.IntN(2))
	for _, name := range templates {
		nomad.emit(msg.TemplateSeen{Name: name, Version: nomad.version})
	}
}

// preempt makes Nomad evict an allocation. The event may arrive before or after the task ends.
func (nomad *fakeNomad) preempt(al *allocation) {
	al.preempted = true
	al.message = "preempted"
	if nomad.w.rng.IntN(2) == 0 {
		nomad.emitChange(al)
	}
	nomad.stop(al)
}

// stopJob simulates an operator's `nomad job stop`.
func (nomad *fakeNomad) stopJob(id string) {
	j := nomad.jobs[id]
	nomad.end(j)
	nomad.emit(msg.LaneJobRemoved{Lane: j.order.Lane})
	nomad.stopAll(j)
}

// lanes returns the lanes that have jobs, sorted by job ID.
func (nomad *fakeNomad) lanes() []gang.LaneID {
	var out []gang.LaneID
	for _, id := range slices.Sorted(maps.Keys(nomad.jobs)) {
		out = append(out, nomad.jobs[id].order.Lane)
	}
	return out
}

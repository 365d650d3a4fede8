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
	// heartbeat is how long Nomad's servers wait for a client before they give its node
	// up, and what ran there with it.
	heartbeat = 12 * time.Second
)

var templates = []string{"ddim", "script"}

var (
	errNomadDown = errors.New("500: No cluster leader")
	errLaneOver  = errors.New("the lane is over")
)

// orchestrator is Nomad: the jobs of lanes, their allocations, and an event stream that
// can break.
type orchestrator struct {
	w        *world
	jobs     map[string]*laneJob
	made     int // allocations so far
	watchers []*watcher
	// version is the template's; kept is the oldest that is to be had.
	version, kept uint64
	down          bool // its servers answer no calls
	stopped       bool // the templates are stopped
	// over are jobs that were stopped, and are opened no more; nil where Nomad collects its garbage
	// at once, and knows nothing of them.
	over map[string]bool
}

// laneJob is a pinned parent with what was dispatched from it.
type laneJob struct {
	id          string
	order       msg.OpenLane
	version     uint64
	allocations []*allocation
	purged      bool
}

// phase is that of an allocation, as Nomad's servers know it.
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
	stop    bool // Nomad wants it to end
	stopped bool // by somebody
	// preempted: its room is for a job of more priority.
	preempted bool
	failed    bool
	invalid   bool // the node rejected the template's config
	message   string
	keeper    *keeper // nil before it was started
}

// open makes a lane's job and dispatches it, once.
func (o *orchestrator) open(a msg.OpenLane) (uint64, error) {
	if o.down {
		return 0, errNomadDown
	}
	if j := o.jobs[a.Job]; j != nil {
		return j.version, nil
	}
	if o.over[a.Job] {
		return 0, errLaneOver
	}
	if _, err := o.template(a.Template); err != nil {
		return 0, err
	}
	if a.TemplateVersion != 0 && a.TemplateVersion < o.kept {
		return 0, fmt.Errorf("open lane: %w", msg.ErrTemplateVersion)
	}
	j := &laneJob{id: a.Job, order: a, version: cmp.Or(a.TemplateVersion, o.version)}
	o.jobs[a.Job] = j
	o.w.seeLane(a.Lane, jobPending)
	o.place(j)
	return j.version, nil
}

// place makes an allocation of a job. It starts once Nomad counts its GPUs as free.
func (o *orchestrator) place(j *laneJob) {
	o.made++
	al := &allocation{id: fmt.Sprintf("alloc-%d", o.made), job: j, node: o.w.nodeOf(j.order.Node)}
	j.allocations = append(j.allocations, al)
	o.w.after(o.w.between(time.Millisecond, 30*time.Millisecond), func() { o.schedule(al, true) })
}

func (o *orchestrator) schedule(al *allocation, first bool) {
	j := al.job
	switch {
	case j.purged || al.phase != pending || al.stop:
		return
	case al.node.nomadSays != ready || o.inUse(al):
		if first {
			o.w.events++
			o.emit(msg.LaneBlocked{Lane: j.order.Lane, Reason: "no node has its GPUs free"})
		}
		o.w.after(250*time.Millisecond, func() { o.schedule(al, false) })
		return
	}
	o.w.events++
	al.phase = running
	o.w.seeLane(j.order.Lane, jobRunning)
	o.changed(al)
	al.node.hear(func() { al.node.startTask(al) })
}

// inUse reports whether another allocation has one of the GPUs, as Nomad counts.
func (o *orchestrator) inUse(al *allocation) bool {
	for _, other := range al.node.allocations {
		if other != al && other.phase == running && slices.ContainsFunc(other.job.order.UUIDs, func(u string) bool { return slices.Contains(al.job.order.UUIDs, u) }) {
			return true
		}
	}
	al.node.allocations = append(slices.DeleteFunc(al.node.allocations, func(a *allocation) bool { return a.phase >= ended }), al)
	return false
}

// purge removes a lane's jobs; what runs of them is stopped.
func (o *orchestrator) purge(id string) error {
	if o.down {
		return errNomadDown
	}
	if j := o.jobs[id]; j != nil {
		o.end(j)
		o.w.seeLane(j.order.Lane, jobNone)
		o.stopAll(j)
	}
	return nil
}

func (o *orchestrator) end(j *laneJob) {
	j.purged = true
	delete(o.jobs, j.id)
	if o.over != nil {
		o.over[j.id] = true
	}
}

func (o *orchestrator) stopAll(j *laneJob) {
	for _, al := range j.allocations {
		o.stop(al)
	}
}

// stop has an allocation end.
func (o *orchestrator) stop(al *allocation) {
	if al.stop {
		return
	}
	al.stop = true
	if al.phase == pending {
		al.phase = ended
		return
	}
	al.node.hear(func() { al.node.stopTask(al) })
}

// taskEnded is what a client tells of a task.
func (o *orchestrator) taskEnded(al *allocation, failed bool, message string) {
	if al.phase != running && al.phase != lost {
		return
	}
	al.phase = ended
	al.failed = failed && !al.stop
	al.message = cmp.Or(al.message, message)
	al.stopped = al.stop
	o.w.events++
	o.w.seeLane(al.job.order.Lane, jobEnded)
	o.changed(al)
	if !al.stop {
		o.replace(al)
	}
}

// replace may have Nomad place a job anew whose allocation is no more.
func (o *orchestrator) replace(al *allocation) {
	if !al.job.purged && o.w.oneIn(o.w.troubles.replaced) {
		o.w.counts["allocations replaced"]++
		o.place(al.job)
	}
}

// nodeLost: a client was not heard for long.
func (o *orchestrator) nodeLost(n *node) {
	n.nomadSays = down
	n.changed()
}

func (al *allocation) shown() msg.LaneJob {
	return msg.LaneJob{
		Job: al.job.id, Lane: al.job.order.Lane, Allocation: al.id, Node: al.node.id, Ended: al.phase >= ended, Ending: al.stop, Lost: al.phase == lost,
		Failed: al.failed, Stopped: al.stopped, Preempted: al.preempted, Invalid: al.invalid, Message: al.message,
	}
}

func (o *orchestrator) changed(al *allocation) { o.emit(msg.LaneJobChanged{Job: al.shown()}) }

// watcher is a term's view of the event stream.
type watcher struct {
	*term
	pipe pipe
}

// watch tells a term of all that there is, and then of each change.
func (o *orchestrator) watch(t *term) {
	v := &watcher{term: t, pipe: pipe{from: atNomad, to: t.place}}
	o.watchers = slices.DeleteFunc(o.watchers, func(v *watcher) bool { return v.over || !v.up || v.agent.term != v.term })
	o.watchers = append(o.watchers, v)
	o.resync(v)
}

// resync tells all that there is, as after a start and whenever events were missed.
func (o *orchestrator) resync(v *watcher) {
	var views []msg.NodeView
	for _, n := range o.w.nodes {
		if !n.outside {
			views = append(views, n.view())
		}
	}
	var jobs []msg.LaneJob
	for _, id := range slices.Sorted(maps.Keys(o.jobs)) {
		j := o.jobs[id]
		shown := msg.LaneJob{Job: id, Lane: j.order.Lane}
		for _, al := range j.allocations {
			if al.phase != pending {
				shown = al.shown()
			}
		}
		jobs = append(jobs, shown)
	}
	for _, name := range templates {
		o.tell(v, msg.TemplateSeen{Name: name, Version: o.version})
	}
	o.tell(v, msg.NodesListed{Nodes: views})
	o.tell(v, msg.LaneJobsListed{Jobs: jobs})
}

func (o *orchestrator) tell(v *watcher, in msg.Input) {
	arrive := v.mine(func() {
		o.w.events++
		v.observe(in)
	})
	o.w.send(&v.pipe, arrive)
}

// emit tells all who watch of a change. A stream may break, and be opened again with the
// whole list; an event may be told twice.
func (o *orchestrator) emit(in msg.Input) {
	for _, v := range o.watchers {
		if v.over {
			continue
		}
		if o.w.oneIn(o.w.troubles.eventsLost) {
			o.w.counts["event streams broken"]++
			v.pipe.closed = true
			v.pipe = pipe{from: atNomad, to: v.place}
			o.w.after(o.w.between(100*time.Millisecond, time.Second), func() { o.resync(v) })
			continue
		}
		o.tell(v, in)
		if o.w.oneIn(o.w.troubles.eventsTwice) {
			o.tell(v, in)
		}
	}
}

// changeTemplates is what an operator does with `nomad job run`. Nomad keeps some versions.
func (o *orchestrator) changeTemplates() {
	o.version++
	o.kept = o.version - uint64(o.w.rng.IntN(2))
	for _, name := range templates {
		o.emit(msg.TemplateSeen{Name: name, Version: o.version})
	}
}

// preempt has Nomad take an allocation's room, which it may tell before or after the end.
func (o *orchestrator) preempt(al *allocation) {
	al.preempted = true
	al.message = "preempted"
	if o.w.rng.IntN(2) == 0 {
		o.changed(al)
	}
	o.stop(al)
}

// stopJob is what an operator does with `nomad job stop`.
func (o *orchestrator) stopJob(id string) {
	j := o.jobs[id]
	o.end(j)
	o.emit(msg.LaneJobRemoved{Lane: j.order.Lane})
	o.stopAll(j)
}

// lanes are those that have jobs, in order.
func (o *orchestrator) lanes() []gang.LaneID {
	var out []gang.LaneID
	for _, id := range slices.Sorted(maps.Keys(o.jobs)) {
		out = append(out, o.jobs[id].order.Lane)
	}
	return out
}

package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// lanes tracks the open lanes, and closes idle ones as the coordinator does. It is nil for a scenario without an idle
// timeout or parking, and the methods that world calls accept a nil receiver.
type lanes struct {
	world   *world
	timeout time.Duration // Forever if there is none
	onNode  map[*node][]*lane
	opened  int // numbers the lanes
	// timers are in order of expiry, because all lanes have the same timeout.
	timers []idleTimer
}

// lane is a set of GPUs on one node that holds a model's weights.
type lane struct {
	warmups.Lane
	node *node
	gpus cluster.Mask
	key  string
	ram  hostRAM
	// loaded is when the lane's weights are in memory.
	loaded time.Duration
	// version changes when the lane is taken or closed, which cancels its timer.
	version int
}

type idleTimer struct {
	at      time.Duration
	lane    *lane
	version int
}

func (t idleTimer) cancelled() bool { return t.version != t.lane.version }

func newLanes(w *world) *lanes {
	timeout := Forever
	if w.scenario.LaneIdle != nil {
		timeout = *w.scenario.LaneIdle
	} else if w.scenario.ParkedModels == 0 {
		return nil
	}
	return &lanes{world: w, timeout: timeout, onNode: make(map[*node][]*lane)}
}

// preload schedules the expiry of the weights that a node is declared to start with.
func (p *lanes) preload(n *node) {
	hasMinimum := func(model string) bool { return p.world.models[model].MinWarm > 0 }
	if p == nil || p.timeout == Forever || len(n.spec.Warm) == 0 || p.timeout > 0 && slices.ContainsFunc(n.spec.Warm, hasMinimum) {
		return
	}
	p.world.timers.schedule(p.timeout, 0, func() {
		unused := cluster.MaskOf(n.indexes())
		for _, l := range p.onNode[n] {
			unused &^= l.gpus
		}
		p.unload(n, unused)
	})
}

// take reuses, switches or opens the lane of a member that starts, and evicts the lanes that overlap it.
func (p *lanes) take(n *node, gpus cluster.Mask, a *attempt, ranking []string) {
	if p == nil {
		return
	}
	model := a.job.Spec.Model
	key := a.job.Spec.LaneKey()
	switch l := p.find(n, gpus); {
	case l != nil && l.key == key:
		l.version++
		l.Gang = a.job.ID
		p.world.warmups.changed(model)
		return
	case p.switches(l, key):
		p.switchTo(l, a.job.Spec, ranking)
		p.activate(l, a.job)
		return
	}
	for _, l := range slices.Clone(p.onNode[n]) {
		if l.gpus&gpus != 0 {
			p.remove(l) // the scheduler knows, because it placed the member
		}
	}
	if model == "" {
		return
	}
	loaded := min(a.ready, a.began+p.world.coldStart(model))
	l := &lane{node: n, gpus: gpus, key: key, loaded: loaded}
	p.opened++
	l.ID = gang.LaneID(strconv.Itoa(p.opened))
	l.Template = a.job.Spec.Template
	l.GPUs = gpus.Count()
	p.onNode[n] = append(p.onNode[n], l)
	p.activate(l, a.job)
}

// activate gives a new or switched lane its gang and model.
func (p *lanes) activate(l *lane, j *job) {
	l.Gang = j.ID
	l.Model = j.Spec.Model
	p.announce(l)
	p.world.warmups.add(l)
}

// release starts the idle timer of a member's lane, or closes a lane that cannot be reused.
func (p *lanes) release(n *node, gpus cluster.Mask) {
	if p == nil {
		return
	}
	switch l, now := p.find(n, gpus), p.world.now; {
	case l == nil:
	case now < l.loaded:
		p.close(l)
	default:
		l.Gang = ""
		l.IdleUntil = p.world.clock().Add(p.timeout)
		if p.timeout != Forever {
			p.timers = append(p.timers, idleTimer{now + p.timeout, l, l.version})
		}
		p.world.warmups.changed(l.Model)
		p.review(l)
	}
}

// discard closes the lanes of a gang that failed: the agent kills its runners.
func (p *lanes) discard(a *attempt) {
	if p == nil {
		return
	}
	for _, m := range a.members {
		if l := p.find(p.world.nodes[m.Node], cluster.MaskOf(m.GPUs)); l != nil {
			p.close(l)
		}
	}
}

// nodeChanged closes the idle lanes on GPUs that are no longer usable.
func (p *lanes) nodeChanged(n *node) {
	if p != nil {
		p.review(slices.Clone(p.onNode[n])...)
	}
}

// review applies the leader's rules for idle lanes.
func (p *lanes) review(lanes ...*lane) {
	for _, l := range lanes {
		unusable := warmups.Unusable(&l.node.reported, l.gpus.Indexes())
		expired := !p.world.clock().Before(l.IdleUntil)
		if l.Gang == "" && warmups.CloseReason(unusable, expired, p.timeout, func() bool { return p.world.warmups.keeps(l) }) != "" {
			p.close(l)
		}
	}
}

// next returns when the next idle timer expires.
func (p *lanes) next() (time.Duration, bool) {
	if p == nil {
		return 0, false
	}
	for len(p.timers) > 0 && p.timers[0].cancelled() {
		p.timers = p.timers[1:]
	}
	if len(p.timers) == 0 {
		return 0, false
	}
	return max(p.timers[0].at, p.world.now), true
}

// expire closes the lanes whose timers have expired, except those that min_warm needs.
func (p *lanes) expire() {
	for at, due := p.next(); due && at == p.world.now; at, due = p.next() {
		p.review(p.timers[0].lane)
		p.timers = p.timers[1:]
	}
}

func (p *lanes) find(n *node, gpus cluster.Mask) *lane {
	for _, l := range p.onNode[n] {
		if l.gpus == gpus {
			return l
		}
	}
	return nil
}

func (p *lanes) close(l *lane) {
	p.remove(l)
	p.unload(l.node, l.gpus)
}

func (p *lanes) remove(l *lane) {
	l.version++
	p.world.warmups.remove(l)
	p.onNode[l.node] = slices.DeleteFunc(p.onNode[l.node], func(o *lane) bool { return o == l })
}

// unload reports to the scheduler that GPUs hold no weights.
func (p *lanes) unload(n *node, gpus cluster.Mask) {
	if gpus != 0 {
		p.world.queueEvents(scheduler.Warm{Place: gang.Member{Node: n.spec.ID, GPUs: gpus.Indexes()}})
	}
}

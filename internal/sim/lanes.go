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

// laneSet tracks the open lanes, and closes idle ones as the coordinator does. It is nil for a scenario without an
// idle timeout or parking, and the methods that world calls accept a nil receiver.
type laneSet struct {
	world   *world
	timeout time.Duration // Forever if there is none
	onNode  map[*node][]*lane
	opened  int // counts the lanes opened so far, which gives each its ID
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
	// loadedAt is when the lane's weights are in memory.
	loadedAt time.Duration
	// generation changes when the lane is taken or closed, which cancels its timer.
	generation int
}

type idleTimer struct {
	at         time.Duration
	lane       *lane
	generation int
}

func (t idleTimer) cancelled() bool { return t.generation != t.lane.generation }

func newLaneSet(w *world) *laneSet {
	timeout := Forever
	if w.scenario.LaneIdle != nil {
		timeout = *w.scenario.LaneIdle
	} else if w.scenario.ParkedModels == 0 {
		return nil
	}
	return &laneSet{world: w, timeout: timeout, onNode: make(map[*node][]*lane)}
}

// preload schedules the expiry of the weights that a node is declared to start with.
func (ls *laneSet) preload(n *node) {
	hasMinimum := func(model string) bool { return ls.world.models[model].MinWarm > 0 }
	if ls == nil || ls.timeout == Forever || len(n.spec.Warm) == 0 || ls.timeout > 0 && slices.ContainsFunc(n.spec.Warm, hasMinimum) {
		return
	}
	ls.world.timers.schedule(ls.timeout, 0, func() {
		unused := cluster.MaskOf(n.gpuIndexes())
		for _, l := range ls.onNode[n] {
			unused &^= l.gpus
		}
		ls.unload(n, unused)
	})
}

// take reuses, switches or opens the lane of a member that starts, and evicts the lanes that overlap it.
func (ls *laneSet) take(n *node, gpus cluster.Mask, a *attempt, ranking []string) {
	if ls == nil {
		return
	}
	model := a.job.Spec.Model
	key := a.job.Spec.LaneKey()
	switch l := ls.find(n, gpus); {
	case l != nil && l.key == key:
		l.generation++
		l.Gang = a.job.ID
		ls.world.warmups.notifyChange(model)
		return
	case ls.canSwitch(l, key):
		ls.switchTo(l, a.job.Spec, ranking)
		ls.activate(l, a.job)
		return
	}
	for _, l := range slices.Clone(ls.onNode[n]) {
		if l.gpus&gpus != 0 {
			ls.remove(l) // no event is needed, because the scheduler itself placed the member here
		}
	}
	if model == "" {
		return
	}
	loaded := min(a.readyAt, a.startedAt+ls.world.coldStart(model))
	l := &lane{node: n, gpus: gpus, key: key, loadedAt: loaded}
	ls.opened++
	l.ID = gang.LaneID(strconv.Itoa(ls.opened))
	l.Template = a.job.Spec.Template
	l.GPUs = gpus.Count()
	ls.onNode[n] = append(ls.onNode[n], l)
	ls.activate(l, a.job)
}

// activate gives a new or switched lane its gang and model.
func (ls *laneSet) activate(l *lane, j *job) {
	l.Gang = j.ID
	l.Model = j.Spec.Model
	ls.announce(l)
	ls.world.warmups.add(l)
}

// release starts the idle timer of a member's lane, or closes a lane that cannot be reused.
func (ls *laneSet) release(n *node, gpus cluster.Mask) {
	if ls == nil {
		return
	}
	switch l, now := ls.find(n, gpus), ls.world.now; {
	case l == nil:
	case now < l.loadedAt:
		ls.close(l)
	default:
		l.Gang = ""
		l.IdleUntil = ls.world.clock().Add(ls.timeout)
		if ls.timeout != Forever {
			ls.timers = append(ls.timers, idleTimer{now + ls.timeout, l, l.generation})
		}
		ls.world.warmups.notifyChange(l.Model)
		ls.closeIfUnneeded(l)
	}
}

// discard closes the lanes of a gang that failed, because a real agent kills that gang's runners.
func (ls *laneSet) discard(a *attempt) {
	if ls == nil {
		return
	}
	for _, m := range a.members {
		if l := ls.find(ls.world.nodes[m.Node], cluster.MaskOf(m.GPUs)); l != nil {
			ls.close(l)
		}
	}
}

// nodeChanged closes the idle lanes on GPUs that are no longer usable.
func (ls *laneSet) nodeChanged(n *node) {
	if ls != nil {
		ls.closeIfUnneeded(slices.Clone(ls.onNode[n])...)
	}
}

// closeIfUnneeded applies the leader's rules for closing idle lanes.
func (ls *laneSet) closeIfUnneeded(lanes ...*lane) {
	for _, l := range lanes {
		unusable := warmups.Unusable(&l.node.reported, l.gpus.Indexes())
		expired := !ls.world.clock().Before(l.IdleUntil)
		if l.Gang == "" && warmups.CloseReason(unusable, expired, ls.timeout, func() bool { return ls.world.warmups.keeps(l) }) != "" {
			ls.close(l)
		}
	}
}

// next returns when the next idle timer expires.
func (ls *laneSet) next() (time.Duration, bool) {
	if ls == nil {
		return 0, false
	}
	for len(ls.timers) > 0 && ls.timers[0].cancelled() {
		ls.timers = ls.timers[1:]
	}
	if len(ls.timers) == 0 {
		return 0, false
	}
	return max(ls.timers[0].at, ls.world.now), true
}

// expire closes the lanes whose timers have expired, except those that min_warm needs.
func (ls *laneSet) expire() {
	for at, due := ls.next(); due && at == ls.world.now; at, due = ls.next() {
		ls.closeIfUnneeded(ls.timers[0].lane)
		ls.timers = ls.timers[1:]
	}
}

func (ls *laneSet) find(n *node, gpus cluster.Mask) *lane {
	for _, l := range ls.onNode[n] {
		if l.gpus == gpus {
			return l
		}
	}
	return nil
}

func (ls *laneSet) close(l *lane) {
	ls.remove(l)
	ls.unload(l.node, l.gpus)
}

func (ls *laneSet) remove(l *lane) {
	l.generation++
	ls.world.warmups.remove(l)
	ls.onNode[l.node] = slices.DeleteFunc(ls.onNode[l.node], func(o *lane) bool { return o == l })
}

// unload reports to the scheduler that GPUs hold no weights.
func (ls *laneSet) unload(n *node, gpus cluster.Mask) {
	if gpus != 0 {
		ls.world.queueEvents(scheduler.Warm{Place: gang.Member{Node: n.spec.ID, GPUs: gpus.Indexes()}})
	}
}

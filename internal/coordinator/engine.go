package coordinator

import (
	"errors"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// engineFeed batches the events of a step, so that the engine decides once on
// all of them and the recorder sees exactly what it saw.
type engineFeed struct {
	*scheduler.Engine
	env *env

	// taken are the events since the last decision. refusals has the result of
	// each call to tell, including nil.
	taken    scheduler.Together
	refusals []error
	// deferred are the events of tellLater that the engine has not taken in.
	deferred []scheduler.Event
	version  engineVersion
}

// engineVersion identifies a state of the engine within a term.
type engineVersion struct {
	// joins counts the times that a gang became eligible and did not start at once.
	decisions, joins uint64
}

// undecided reports whether there are events since the last decision.
func (f *engineFeed) undecided() bool { return len(f.refusals) > 0 }

// decide runs the engine and records the round.
func (f *engineFeed) decide() []scheduler.Decision {
	decisions := f.Decide()
	if record := f.env.cfg.Applied; record != nil {
		record(oneEvent(f.taken), f.env.now, decisions, errors.Join(f.refusals...))
	}
	f.version.decisions++
	if slices.ContainsFunc(f.taken, f.joinedQueue) {
		f.version.joins++
	}
	f.taken, f.refusals = nil, nil
	return decisions
}

func (f *engineFeed) joinedQueue(ev scheduler.Event) bool {
	switch ev := ev.(type) {
	case scheduler.Submit:
		return !ev.Gang.Held && f.Waits(ev.Gang.ID)
	case scheduler.Hold:
		return !ev.Held && f.Waits(ev.ID)
	}
	return false
}

// tellLater defers an event until the next other event or tick. It suits checkpoints and progress,
// which are frequent and not urgent: they cause at most one decision per tick.
func (f *engineFeed) tellLater(ev scheduler.Event) { f.deferred = append(f.deferred, ev) }

func oneEvent(all scheduler.Together) scheduler.Event {
	if len(all) == 1 {
		return all[0]
	}
	return all
}

// tell has the engine take in an event. An error says what it refused. It decides at the
// end of the step, on all that the step brought; what is read of its cluster is up to date.
func (f *engineFeed) tell(ev scheduler.Event) error {
	f.tellDeferred()
	refused := f.Take(ev, f.env.now)
	if all, together := ev.(scheduler.Together); together {
		f.taken = append(f.taken, all...)
	} else {
		f.taken = append(f.taken, ev)
	}
	f.refusals = append(f.refusals, refused)
	return refused
}

// tellDeferred has the engine take in the events of tellLater.
func (f *engineFeed) tellDeferred() {
	deferred := f.deferred
	f.deferred = nil
	for _, ev := range deferred {
		if err := f.tell(ev); err != nil {
			f.env.fault("report to scheduler: %w", err)
		}
	}
}

// passTime has the engine decide when time alone changes something.
func (f *engineFeed) passTime() {
	if at, any := f.Next(); any && f.env.deciding() && !f.env.now.Before(at) {
		if err := f.tell(scheduler.Tick{}); err != nil {
			f.env.fault("advance scheduler clock: %w", err)
		}
	}
}

// ending tells the engine that the GPUs of the present attempt should be free
// soon.
func (f *engineFeed) ending(g *entry) {
	if err := f.tell(scheduler.Ending{ID: g.rec.ID, Attempt: g.rec.Attempt}); err != nil && !errors.Is(err, scheduler.ErrUnknown) {
		f.env.fault("report gang stop to scheduler: %w", err) // unknown: all its GPUs are free
	}
}

// uuids are those of the GPUs of a placed member, in rank order.
func (f *engineFeed) uuids(m gang.Member) []string {
	out := make([]string, 0, len(m.GPUs))
	n := f.Cluster().Node(m.Node)
	for _, index := range m.GPUs {
		for _, g := range n.GPUs {
			if g.Index == index {
				out = append(out, g.UUID)
			}
		}
	}
	return out
}

// placeholder makes a node known of which only lanes tell so far.
func (f *engineFeed) placeholder(id string) {
	spec := cluster.Spec{ID: id, Domains: make([]string, len(f.env.cfg.Rules.Levels)), State: cluster.NodeUnknown, Why: "not yet reported by Nomad"}
	if err := f.tell(scheduler.NodeSet{Node: spec}); err != nil {
		f.env.fault("restore node %s: %w", id, err)
	}
}

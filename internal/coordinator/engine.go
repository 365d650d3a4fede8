package coordinator

import (
	"errors"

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
	// saved are the checkpoints that the engine has not been told of.
	saved []scheduler.Saved
}

// undecided reports whether there are events since the last decision.
func (f *engineFeed) undecided() bool { return len(f.refusals) > 0 }

// decide runs the engine and records the round.
func (f *engineFeed) decide() []scheduler.Decision {
	decisions := f.Decide()
	if record := f.env.cfg.Applied; record != nil {
		record(oneEvent(f.taken), f.env.now, decisions, errors.Join(f.refusals...))
	}
	f.taken, f.refusals = nil, nil
	return decisions
}

// queueSaved defers a checkpoint event until tellSaved.
func (f *engineFeed) queueSaved(s scheduler.Saved) { f.saved = append(f.saved, s) }

func oneEvent(all scheduler.Together) scheduler.Event {
	if len(all) == 1 {
		return all[0]
	}
	return all
}

// tell has the engine take in an event. An error says what it refused. It decides at the
// end of the step, on all that the step brought; what is read of its cluster is up to date.
func (f *engineFeed) tell(ev scheduler.Event) error {
	f.tellSaved()
	refused := f.Take(ev, f.env.now)
	if all, together := ev.(scheduler.Together); together {
		f.taken = append(f.taken, all...)
	} else {
		f.taken = append(f.taken, ev)
	}
	f.refusals = append(f.refusals, refused)
	return refused
}

// tellSaved has the engine take in the checkpoints that were made since it took in anything. They only
// make it cheaper to stop a gang, so they wait for the next event, or the next tick: at most one decision
// in tickEvery is for them alone, though there are more of them than of all else.
func (f *engineFeed) tellSaved() {
	saved := f.saved
	f.saved = nil
	for _, s := range saved {
		if err := f.tell(s); err != nil {
			f.env.fault("report checkpoint to scheduler: %w", err)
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

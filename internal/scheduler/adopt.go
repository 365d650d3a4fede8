package scheduler

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
)

func (ev Occupy) apply(e *Engine) error {
	h, err := e.runs.vacant(ev.Seat, ev.Place, ev.Need)
	if err == nil {
		e.runs.occupy(ev.Seat, nil, h, e.now.Add(tuning.defaultEstimate))
	}
	return err
}

// vacant resolves a member's GPUs, which nobody may hold yet.
func (t *runTable) vacant(at Seat, m gang.Member, need gang.Need) (h preemption.Holding, err error) {
	h = preemption.Holding{Node: t.cluster.Node(m.Node), GPUs: cluster.MaskOf(m.GPUs), Need: need}
	switch {
	case t.seats[at] != nil:
		err = ErrPresent
	case h.Node == nil:
		err = fmt.Errorf("node %s: %w", m.Node, ErrUnknown)
	case h.Node.Used()&h.GPUs != 0:
		err = fmt.Errorf("GPUs %v of node %s are held by others", (h.Node.Used() & h.GPUs).Indexes(), m.Node)
	default:
		return h, nil
	}
	return h, fmt.Errorf("adopt member %d of gang %s, attempt %d: %w", at.Member, at.ID, at.Attempt, err)
}

func (ev Adopt) apply(e *Engine) error {
	g := ev.Gang
	g.Accepted = true
	holdings, err := ev.holdings(e.runs)
	if err != nil {
		return err
	}
	w, err := e.queue.admit(g, e.tierFor(g), e.ledger.Account(g.Spec.Tenant))
	if err != nil {
		return fmt.Errorf("adopt gang %s, attempt %d: %w", g.ID, g.Attempt, err)
	}
	if len(holdings) == 0 {
		return nil
	}
	gpu := ""
	if n := e.cluster.Node(ev.Placement[0].Node); n != nil {
		gpu = n.Model
	}
	r := newRun(w, ev.Placement, sizeOf(w.sizes, ev.Placement), gpu)
	if r.began, r.ready = ev.Began, ev.Ready; ev.Owed && r.tier.MinShare > 0 {
		r.slice = w.slice()
	}
	if r.ready.IsZero() {
		r.ready, r.unconfirmed, r.cold = ev.Began.Add(w.timing(e.now).Startup(false)), true, w.shape.loadMatters
	}
	r.estimate = byAge(r.spec, r.estimate, r.progress(e.now))
	if r.end = r.nextEnd(e.now); ev.Ending {
		r.stop = &Stop{ID: r.id, Attempt: r.attempt, Mode: Hard}
		r.end = r.nextEnd(e.now)
	}
	for i, member := range ev.Held {
		e.runs.occupy(Seat{g.ID, g.Attempt, member}, r, holdings[i], r.end)
	}
	e.runs.add(r)
	return nil
}

// holdings validates the event, and resolves the GPUs of the members in Held.
func (ev Adopt) holdings(runs *runTable) ([]preemption.Holding, error) {
	g, held := ev.Gang, slices.Sorted(slices.Values(ev.Held))
	if ev.Placement.GPUs() == 0 || len(held) > 0 && (held[0] < 0 || held[len(held)-1] >= len(ev.Placement)) || len(slices.Compact(held)) < len(ev.Held) {
		return nil, fmt.Errorf("adopt gang %s, attempt %d: of %d members %v hold GPUs, and %d GPUs are known: %w",
			g.ID, g.Attempt, len(ev.Placement), ev.Held, ev.Placement.GPUs(), ErrUnknown)
	}
	if r := runs.byID[g.ID]; r != nil && r.attempt == g.Attempt {
		return nil, fmt.Errorf("adopt gang %s, attempt %d: %w", g.ID, g.Attempt, ErrPresent)
	}
	out, taken := make([]preemption.Holding, len(ev.Held)), make(map[*cluster.Node]cluster.Mask)
	for i, member := range ev.Held {
		h, err := runs.vacant(Seat{g.ID, g.Attempt, member}, ev.Placement[member], g.Spec.MemberNeed)
		if err != nil {
			return nil, err
		}
		if taken[h.Node]&h.GPUs != 0 {
			return nil, fmt.Errorf("adopt gang %s, attempt %d: two members of it hold the same GPUs of node %s", g.ID, g.Attempt, h.Node.ID)
		}
		out[i], taken[h.Node] = h, taken[h.Node]|h.GPUs
	}
	return out, nil
}

// sizeOf returns the size that a placement has, even if that is no longer offered.
func sizeOf(sizes []placement.Size, p gang.Placement) placement.Size {
	if at := slices.IndexFunc(sizes, func(z placement.Size) bool { return z.Members == len(p) && z.GPUs() == p.GPUs() }); at >= 0 {
		return sizes[at]
	}
	members := slices.DeleteFunc(slices.Clone(p), func(m gang.Member) bool { return len(m.GPUs) == 0 })
	z := sizes[0]
	z.Members, z.PerNode, z.Spare = len(members), len(members[0].GPUs), 0
	return z
}

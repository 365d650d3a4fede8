package scheduler

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

func (ev Occupy) apply(e *Engine) error {
	h, err := e.state.Runs.VacantHolding(ev.Seat, ev.Place, ev.Need)
	if err == nil {
		e.state.Runs.Occupy(ev.Seat, nil, h, e.state.Now.Add(contract.DefaultEstimate))
	}
	return err
}

func (ev Adopt) apply(e *Engine) error {
	g := ev.Gang
	g.Accepted = true
	g.Upload = UploadDone // The run's shape must allow nodes other than its checkpoint's, so that the run can move later.
	holdings, err := ev.holdings(e.state.Runs)
	if err != nil {
		return err
	}
	pending, err := admit.Check(e.state.Queue, g, e.state.EnsureTier(g), e.state.Ledger.Account(g.Spec.Tenant))
	if err != nil {
		return fmt.Errorf("adopt gang %s, attempt %d: %w", g.ID, g.Attempt, err)
	}
	if len(holdings) == 0 {
		return nil
	}
	gpu := ""
	if n := e.state.Cluster.Node(ev.Placement[0].Node); n != nil {
		gpu = n.Model
	}
	r := state.NewRun(pending, ev.Placement, sizeOf(pending.Sizes, ev.Placement), gpu)
	r.Began = ev.Began
	r.Ready = ev.Ready
	if ev.Owed && r.Tier.MinShare > 0 {
		r.Slice = entitlement.Slice(pending)
	}
	if r.Ready.IsZero() {
		r.Ready = ev.Began.Add(pending.Timing(e.state.Now).Startup(false))
		r.Unconfirmed = true
		r.Cold = pending.Shape.LoadMatters
	}
	r.Estimate = contract.ExtendByAge(r.Spec, r.Estimate, r.CompletedRunTime(e.state.Now))
	r.End = r.ExtendEndPast(e.state.Now)
	if ev.Ending {
		r.Stop = &Stop{ID: r.ID, Attempt: r.Attempt, Mode: Hard}
		r.End = r.ExtendEndPast(e.state.Now)
	}
	for i, member := range ev.Held {
		e.state.Runs.Occupy(Seat{ID: g.ID, Attempt: g.Attempt, Member: member}, r, holdings[i], r.End)
	}
	protect.SetProtection(r)
	e.state.Runs.Add(r)
	return nil
}

// holdings validates the event and returns the GPUs of each member in Held.
func (ev Adopt) holdings(runs *state.RunTable) ([]preemption.Holding, error) {
	g := ev.Gang
	held := slices.Sorted(slices.Values(ev.Held))
	if ev.Placement.GPUs() == 0 || len(held) > 0 && (held[0] < 0 || held[len(held)-1] >= len(ev.Placement)) || len(slices.Compact(held)) < len(ev.Held) {
		return nil, fmt.Errorf("adopt gang %s, attempt %d: of %d members %v hold GPUs, and %d GPUs are known: %w",
			g.ID, g.Attempt, len(ev.Placement), ev.Held, ev.Placement.GPUs(), ErrUnknown)
	}
	if r := runs.ByID[g.ID]; r != nil && r.Attempt == g.Attempt {
		return nil, fmt.Errorf("adopt gang %s, attempt %d: %w", g.ID, g.Attempt, ErrPresent)
	}
	out := make([]preemption.Holding, len(ev.Held))
	taken := make(map[*cluster.Node]cluster.Mask)
	for i, member := range ev.Held {
		h, err := runs.VacantHolding(Seat{ID: g.ID, Attempt: g.Attempt, Member: member}, ev.Placement[member], g.Spec.MemberNeed)
		if err != nil {
			return nil, err
		}
		if taken[h.Node]&h.GPUs != 0 {
			return nil, fmt.Errorf("adopt gang %s, attempt %d: two members of it hold the same GPUs of node %s", g.ID, g.Attempt, h.Node.ID)
		}
		out[i] = h
		taken[h.Node] = taken[h.Node] | h.GPUs
	}
	return out, nil
}

// sizeOf returns the size that matches a placement. If the gang no longer has that size, it derives one from the placement.
func sizeOf(sizes []placement.Size, p gang.Placement) placement.Size {
	if at := slices.IndexFunc(sizes, func(size placement.Size) bool { return size.Members == len(p) && size.GPUs() == p.GPUs() }); at >= 0 {
		return sizes[at]
	}
	members := slices.DeleteFunc(slices.Clone(p), func(m gang.Member) bool { return len(m.GPUs) == 0 })
	size := sizes[0]
	size.Members = len(members)
	size.PerNode = len(members[0].GPUs)
	size.Spare = 0
	return size
}

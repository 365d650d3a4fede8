package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func (Tick) apply(*Engine) error { return nil }

func (ev Together) apply(e *Engine) error {
	var refused []error
	for _, one := range ev {
		refused = append(refused, one.apply(e))
	}
	return errors.Join(refused...)
}

func (ev NodeSet) apply(e *Engine) error {
	old := e.cluster.Node(ev.Node.ID)
	gpus, room := 0, cluster.Room{}
	if old != nil {
		gpus, room = old.Usable().Count(), old.Left(cluster.Usable)
	}
	if err := e.cluster.Set(e.windows.overlay(ev.Node, e.now)); err != nil {
		return err
	}
	n := e.cluster.Node(ev.Node.ID)
	e.calendar.SetNode(n)
	e.windows.schedule(n, e.now)
	left := n.Left(cluster.Usable)
	e.nodesChanged(n.Usable().Count() < gpus || old != nil && (left.CPUMHz < room.CPUMHz || left.MemoryMiB < room.MemoryMiB))
	e.step.evacuate = e.step.evacuate || mustLeave(n)
	return nil
}

func (ev NodeGone) apply(e *Engine) error {
	n := e.cluster.Node(ev.ID)
	if err := e.cluster.Remove(ev.ID); err != nil {
		return err
	}
	e.calendar.RemoveNode(n)
	e.windows.forgetNode(ev.ID)
	e.nodesChanged(true)
	return nil
}

// nodesChanged notes a change in the nodes that gangs may use.
func (e *Engine) nodesChanged(lost bool) {
	e.ledger.SetCapacity(e.capacity())
	e.applyDefaultRequire()
	e.cache.nodesChanged()
	e.step.gainedCapacity, e.step.lostCapacity = true, e.step.lostCapacity || lost
}

func (ev Warm) apply(e *Engine) error {
	n := e.cluster.Node(ev.Place.Node)
	if n == nil {
		return fmt.Errorf("note what is warm on node %s: %w", ev.Place.Node, ErrUnknown)
	}
	n.Heat(e.models.laneKey(ev.Model), cluster.MaskOf(ev.Place.GPUs), e.now.UnixNano())
	return nil
}

func (ev Submit) apply(e *Engine) error {
	g := ev.Gang
	if r := e.runs.byID[g.ID]; e.queue.byID[g.ID] != nil || r != nil && r.attempt >= g.Attempt {
		return fmt.Errorf("queue gang %s for attempt %d: %w", g.ID, g.Attempt, ErrPresent)
	}
	t := e.tierFor(g)
	if t == nil {
		return unknownTier(g.Spec.Tier, e.cfg.Tiers)
	}
	if !g.Accepted {
		if err := e.CheckTenants(e.now, g.Spec.Tenant); err != nil {
			return err
		}
	}
	if g.Submitted.IsZero() || g.Attempt > 1 {
		g.Submitted = e.now
	}
	w, err := e.queue.admit(g, t, e.ledger.Account(g.Spec.Tenant))
	if err != nil {
		return err
	}
	if last := e.runs.lastAttempt(g.ID); last != nil {
		e.inherit(w, last)
	}
	e.queue.add(w)
	e.preloader.restart()
	return nil
}

func (ev Withdraw) apply(e *Engine) error {
	w := e.queue.byID[ev.ID]
	if w == nil {
		return fmt.Errorf("withdraw gang %s: %w", ev.ID, ErrUnknown)
	}
	if w.plan != nil {
		e.callOff(w.plan)
	}
	e.queue.remove(w)
	return nil
}

func (ev Hold) apply(e *Engine) error {
	w := e.queue.byID[ev.ID]
	if w == nil {
		return fmt.Errorf("hold or release gang %s: %w", ev.ID, ErrUnknown)
	}
	if ev.Held && w.plan != nil {
		e.callOff(w.plan)
	}
	w.tier.remove(w)
	w.Held = ev.Held
	w.resetPosition()
	w.tier.insert(w)
	return nil
}

func (ev Reorder) apply(e *Engine) error {
	moved := make([]*pending, len(ev))
	var had, get []uint64
	for i, p := range ev {
		w := e.queue.byID[p.ID]
		if w == nil {
			return fmt.Errorf("reorder gang %s: %w", p.ID, ErrUnknown)
		}
		if moved[i] = w; w.tier != moved[0].tier || w.tenant != moved[0].tenant {
			return fmt.Errorf("reorder gang %s with gang %s: they are not of one tenant and tier", p.ID, ev[0].ID)
		}
		had, get = append(had, w.Seq), append(get, p.Seq)
	}
	slices.Sort(had)
	slices.Sort(get)
	if !slices.Equal(had, get) || len(slices.Compact(had)) != len(get) {
		return fmt.Errorf("reorder gang %s and %d others: they may only exchange the places that they have", ev[0].ID, len(ev)-1)
	}
	for _, w := range moved {
		w.resetPosition()
		w.tier.remove(w)
	}
	for i, w := range moved {
		w.Seq = ev[i].Seq
		w.tier.insert(w)
	}
	return nil
}

func (ev Release) apply(e *Engine) error {
	if !e.runs.release(ev.Seat, e.now) {
		return fmt.Errorf("release member %d of gang %s, attempt %d: %w", ev.Seat.Member, ev.Seat.ID, ev.Seat.Attempt, ErrUnknown)
	}
	e.step.gainedCapacity = true
	return nil
}

func (ev Saved) apply(e *Engine) error {
	r, err := e.runs.attempt(ev.ID, ev.Attempt, "a checkpoint")
	if err == nil {
		if r.unsavedAfter > 0 && ev.Done > r.saved {
			r.unsavedAfter = min(r.unsavedAfter, (r.ran(e.now)+e.cfg.minRun(r.moveCost()))/2)
		}
		r.saved, r.reportsSaves, r.saveCost = max(r.saved, ev.Done), true, cmp.Or(ev.Cost, r.saveCost)
		if r.saved > r.done {
			r.lost = 0
		}
		r.reprotect()
	}
	return err
}

func (ev Began) apply(e *Engine) error {
	r, err := e.runs.attempt(ev.ID, ev.Attempt, "the start")
	if err != nil {
		return err
	}
	r.ready, r.unconfirmed = e.now, false
	r.reprotect()
	e.preloader.restart()
	if before := r.end; r.stop == nil {
		if e.runs.reestimate(r, e.now); r.end.After(before) {
			e.step.noteOverrun(r)
		}
	}
	return nil
}

func (ev Ending) apply(e *Engine) error {
	r, err := e.runs.attempt(ev.ID, ev.Attempt, "the end")
	if err == nil && r.stop == nil {
		r.stop = &Stop{ID: r.id, Attempt: r.attempt, Mode: Hard}
		e.runs.reestimate(r, e.now)
	}
	return err
}

func (ev Past) apply(e *Engine) error {
	if e.cfg.HalfLife > 0 { // otherwise it would never decay
		e.ledger.Account(ev.Tenant).SetPast(ev.GPUs)
	}
	return nil
}

// Check reports whether the idle, healthy cluster could run a gang, and returns the GPUs of
// each member. Its error is a *gang.RefusedError.
func (e *Engine) Check(s gang.Spec) (perNode int, err error) {
	if !slices.ContainsFunc(e.cfg.Tiers, func(t Tier) bool { return t.Name == s.Tier }) {
		return 0, unknownTier(s.Tier, e.cfg.Tiers)
	}
	w, err := e.queue.admit(Gang{Spec: &s}, e.tier(s.Tier), e.ledger.Account(s.Tenant))
	e.ledger.Prune(e.now)
	if err != nil {
		return 0, err
	}
	return w.sizes[0].PerNode / s.Sharing(), nil
}

package scheduler

import (
	"cmp"
	"slices"
)

// Reconfigure replaces the tiers, organizations, tenants, models, default required level and fairness
// settings. A configured load time replaces a measured one. Runs continue above a lowered cap, and preemptions that
// are under way complete.
type Reconfigure struct {
	Rules Config `json:"rules"`
}

func (ev Reconfigure) apply(e *Engine) error {
	e.cfg = e.cfg.Reconfigured(ev.Rules)
	e.configure()
	e.forgetOvertaking()
	e.remeasure()
	e.step.reconfigured = true
	e.nodesChanged(false)
	return nil
}

// Reconfigured returns the rules that result from a Reconfigure event.
func (c Config) Reconfigured(next Config) Config {
	next.Levels, next.Opening, next.ConfirmsStarts, next.Policy = c.Levels, c.Opening, c.ConfirmsStarts, c.Policy
	return next
}

func byPriority(a, b Tier) int { return cmp.Compare(b.Priority, a.Priority) }

// configure applies the rules. A removed tier that still has gangs stays, at the lowest priority.
func (e *Engine) configure() {
	e.ledger.Configure(e.cfg.Organizations, e.cfg.Tenants, e.cfg.HalfLife)
	e.pools.SetMinimum(e.models.configure(e.cfg.Models))

	e.capped = slices.ContainsFunc(e.cfg.Tenants, func(t Tenant) bool { return t.MaxGPUs > 0 }) ||
		slices.ContainsFunc(e.cfg.Organizations, func(o Organization) bool { return o.MaxGPUs > 0 })
	var tiers []*tier
	for _, c := range slices.SortedStableFunc(slices.Values(e.cfg.Tiers), byPriority) {
		t := e.tier(c.Name)
		if t == nil || slices.Contains(tiers, t) {
			t = &tier{holds: &e.holds}
		}
		t.Tier, tiers = c, append(tiers, t)
	}
	for _, t := range e.tiers {
		inUse := t.queued > 0 || slices.ContainsFunc(e.runs.byEnd, func(r *run) bool { return r.tier == t })
		if inUse && !slices.Contains(tiers, t) {
			t.Tier, tiers = Tier{Name: t.Name}, append(tiers, t)
		}
	}
	for i, t := range tiers {
		if t.rank = i; t.MinShare == 0 {
			t.credit = 0
		}
		for _, l := range t.lines {
			l.deadlines.rebuild(l.All())
		}
	}
	e.tiers = tiers
}

// remeasure applies the models' load times and speeds to all gangs.
func (e *Engine) remeasure() {
	for _, r := range e.runs.byEnd {
		e.models.measure(r.shape)
		r.reprotect()
	}
	for _, t := range e.tiers {
		for _, c := range t.classes {
			e.models.measure(c.shape)
		}
	}
	e.queue.reshape(e.queue.where(func(w *pending) bool {
		return w.shape.loadMatters != e.models.loadMatters(w.Gang) || w.shortest != w.shortestRun()
	})...)
}

package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Reconfigure replaces the tiers, tenants, models and fairness settings. A configured load
// time replaces a measured one. Runs continue above a lowered cap, and preemptions that
// are under way complete.
type Reconfigure struct {
	Rules Config `json:"rules"`
}

func (ev Reconfigure) apply(e *Engine) error {
	e.cfg = e.cfg.Reconfigured(ev.Rules)
	e.configure()
	maps.DeleteFunc(e.learned, func(model string, _ time.Duration) bool { return e.models[gang.ModelName(model)].Load > 0 })
	e.remeasure()
	for _, t := range e.tiers {
		e.lookAtAll(t, nil)
	}
	e.room++ // invalidates what is known of gangs that did not fit
	e.called++
	return nil
}

// Reconfigured returns the rules that result from a Reconfigure event.
func (c Config) Reconfigured(next Config) Config {
	next.Levels, next.Opening, next.Policy = c.Levels, c.Opening, c.Policy
	return next
}

// configure updates what is derived from the rules.
func (e *Engine) configure() {
	e.configureTiers()
	e.configureTenants()
	e.configureModels()
}

// Rules returns the configuration in force.
func (e *Engine) Rules() Config { return e.cfg }

// offers reports whether new gangs may use a tier.
func (e *Engine) offers(tier string) bool {
	return slices.ContainsFunc(e.cfg.Tiers, func(t Tier) bool { return t.Name == tier })
}

// configureTiers keeps a removed tier that has gangs, at the lowest priority.
func (e *Engine) configureTiers() {
	var tiers []*tier
	for _, c := range e.cfg.Tiers {
		t := e.tier(c.Name)
		if t == nil || slices.Contains(tiers, t) {
			t = newTier(c)
		}
		t.Tier = c
		tiers = append(tiers, t)
	}
	slices.SortStableFunc(tiers, func(a, b *tier) int { return cmp.Compare(b.Priority, a.Priority) })
	for _, t := range e.tiers {
		inUse := t.gangs > 0 || slices.ContainsFunc(e.ends, func(r *run) bool { return r.tier == t })
		if inUse && !slices.Contains(tiers, t) {
			t.Tier = Tier{Name: t.Name}
			tiers = append(tiers, t)
		}
	}
	e.tiers = tiers
	for i, t := range tiers {
		t.rank, t.protected = i, nil
		if t.MinShare == 0 {
			t.credit = 0
		}
		for _, g := range t.groups {
			g.recent = slices.Clone(g.runs) // a longer protection can cover them again
		}
	}
	for _, r := range e.ends {
		e.protect(r)
	}
}

func (e *Engine) configureTenants() {
	e.ledger.Configure(e.cfg.Tenants, e.cfg.HalfLife)
	e.limited = nil
	for _, t := range e.cfg.Tenants {
		if t.MaxGPUs > 0 {
			e.limited = append(e.limited, e.ledger.Account(t.Name))
		}
	}
	for _, t := range e.tiers {
		for _, c := range t.classes {
			c.guaranteed, c.spared = 0, nil
			for _, account := range c.tenants {
				c.guaranteed += btoi(account.Guaranteed > 0)
			}
		}
	}
}

func (e *Engine) configureModels() {
	clear(e.models)
	e.loadsConfigured = false
	for _, m := range e.cfg.Models {
		e.models[m.Name] = m
		e.loadsConfigured = e.loadsConfigured || m.Load > 0 || m.MinWarm > 0
	}
	e.pools.SetMinimum(e.minWarm())
}

func (e *Engine) minWarm() map[string]int {
	minimum := make(map[string]int)
	for _, m := range e.cfg.Models {
		minimum[m.Name] = m.MinWarm
	}
	return minimum
}

// remeasure applies the models' load times and speeds to all shapes.
func (e *Engine) remeasure() {
	reset := func(s *shape) {
		e.measure(s)
		clear(s.futile) // it may name a removed tier
	}
	for _, r := range e.ends {
		reset(r.shape)
	}
	stale := false
	for _, w := range e.waiting {
		reset(w.shape)
		stale = stale || w.shape.pooled != e.loadMatters(w.Gang) || w.shortest != w.atLeast()
	}
	if stale {
		e.reshapeAll()
	}
}

// reshapeAll empties the queues from the back and refills them, because reshaping gangs
// one by one takes quadratic time.
func (e *Engine) reshapeAll() {
	all := slices.SortedFunc(maps.Values(e.waiting), bySeq)
	for _, w := range slices.Backward(all) {
		e.dequeue(w)
	}
	for _, w := range all {
		w.Accepted = true
		e.enqueueReshaped(w)
	}
}

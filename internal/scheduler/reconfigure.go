package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Reconfigure replaces the tiers, organizations, tenants, models, default required level and fairness settings. A
// configured load time replaces a measured one. Running gangs continue even if they exceed a lowered quota, and
// preemptions in progress complete.
type Reconfigure struct {
	Rules Config `json:"rules"`
}

func (ev Reconfigure) apply(e *Engine) error {
	e.state.Config = e.state.Config.Reconfigured(ev.Rules)
	e.configure()
	order.DropStaleOvertaking(e.state)
	e.refreshModelTimes()
	if len(e.state.Windows.Tenants) > 0 { // The shapes depend on the rules for saving.
		e.reshapeQueue()
	}
	e.state.Step.Reconfigured = true
	e.handleNodesChange(false)
	return nil
}

// configure applies the current configuration. A removed tier that still has gangs is kept, at the lowest priority.
func (e *Engine) configure() {
	e.state.Ledger.Configure(e.state.Config.Organizations, e.state.Config.Tenants, e.state.Config.HalfLife)
	e.state.Pools.SetMinimum(e.state.Models.Configure(e.state.Config.Models))

	e.state.HasQuotas = slices.ContainsFunc(e.state.Config.Tenants, func(t Tenant) bool { return t.MaxGPUs > 0 }) ||
		slices.ContainsFunc(e.state.Config.Organizations, func(o Organization) bool { return o.MaxGPUs > 0 })
	var tiers []*state.Tier
	for _, c := range slices.SortedStableFunc(slices.Values(e.state.Config.Tiers), contract.ByPriority) {
		t := e.state.Tier(c.Name)
		if t == nil || slices.Contains(tiers, t) {
			t = &state.Tier{QuotaHolds: &e.state.QuotaHolds}
		}
		tiers = append(tiers, t)
		t.Tier = c
	}
	for _, t := range e.state.Tiers {
		inUse := t.QueuedGangs > 0 || slices.ContainsFunc(e.state.Runs.ByEnd, func(r *state.Run) bool { return r.Tier == t })
		if inUse && !slices.Contains(tiers, t) {
			tiers = append(tiers, t)
			t.Tier = Tier{Name: t.Name}
		}
	}
	for i, t := range tiers {
		t.Index = i
		if t.MinShare == 0 {
			t.Credit = 0
		}
		for _, l := range t.TenantLines {
			l.Deadlines.Rebuild(l.All())
		}
	}
	e.state.Tiers = tiers
}

// refreshModelTimes applies the models' current load times and speeds to all gangs.
func (e *Engine) refreshModelTimes() {
	for _, r := range e.state.Runs.ByEnd {
		e.state.Models.SetTimes(r.Shape)
		protect.UpdateProtection(r)
	}
	for _, t := range e.state.Tiers {
		for _, c := range t.ShapeClasses {
			e.state.Models.SetTimes(c.Shape)
		}
	}
	e.state.Queue.Reshape(e.state.Queue.Where(func(pending *state.Pending) bool {
		return pending.Shape.LoadMatters != e.state.Models.LoadMatters(pending.Gang) || pending.MinRunTime != pending.ComputeMinRunTime()
	})...)
}

// applyDefaultRequire recomputes the default required level after a change of nodes or configuration. Running gangs
// stay where they are, but a resize obeys the new level.
func (e *Engine) applyDefaultRequire() {
	before := e.state.Shapes.Require.Level
	e.state.Shapes.Require = e.state.Shapes.ResolveDefault(e.state.Config)
	if e.state.Shapes.Require.Level == before {
		return
	}
	e.state.Queue.Reshape(e.state.Queue.Where(func(pending *state.Pending) bool { return pending.Spec.Topology.Require == "" })...)
	for _, r := range e.state.Runs.ByEnd {
		r.Shape = e.state.Shapes.Amend(r.Shape, func(size *placement.Request) {
			// SetLevels returns no error for an accepted gang.
			_ = e.state.Shapes.SetLevels(size, Gang{Spec: r.Spec, Accepted: true})
		})
	}
	e.state.Step.LostCapacity = true
}

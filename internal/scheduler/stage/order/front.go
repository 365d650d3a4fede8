package order

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// front counts a tier's blocked gangs, in total and for each GPU model that they can use. The first few for each
// model are "at the front": they may reserve GPUs and evict other models' weights. The others only backfill.
type front struct {
	blocked int
	byModel map[string]int // nil unless the cluster has several GPU models
	// ExtraReservations counts the gangs that hold a reservation but are not counted in blocked (see reserve.GainsNoShare).
	ExtraReservations int
}

// FrontOpen reports whether a tier's next gang is at the front, whatever GPUs it needs.
func (p *Pass) FrontOpen(t *state.Tier) bool {
	return p.Fronts[t.Index].blocked < p.Engine.Config.Policy.Reservations()
}

// AtFront reports whether a tier's next gang of a shape may reserve GPUs.
func (p *Pass) AtFront(t *state.Tier, s *shape.Shape) bool {
	return p.AmongFirst(p.Engine.Config.Policy.Reservations(), t, s)
}

// AmongFirst reports whether fewer than n of a tier's gangs are blocked so far on some GPU model that a shape can use.
func (p *Pass) AmongFirst(n int, t *state.Tier, s *shape.Shape) bool {
	f := &p.Fronts[t.Index]
	return f.blocked < n || f.byModel != nil && slices.ContainsFunc(p.Engine.UsableModels(s), func(model string) bool { return f.byModel[model] < n })
}

// CountBlocked counts a blocked gang against the front of its tier.
func (p *Pass) CountBlocked(pending *state.Pending) {
	f := &p.Fronts[pending.Tier.Index]
	f.blocked++
	if len(p.Engine.Cluster.Models()) < 2 || p.Engine.Config.Policy.Head {
		return
	}
	if f.byModel == nil {
		f.byModel = make(map[string]int)
	}
	for _, model := range p.Engine.UsableModels(pending.Shape) {
		f.byModel[model]++
	}
}

package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
)

// CouldRun reports whether a gang could run at a size on the usable GPUs if they were idle.
func (e *Engine) CouldRun(g Gang, gpus int) bool {
	r, err := e.state.Shapes.Request(g, gpus)
	return err == nil && e.state.Placer.CouldRun(r.AfterTransfers())
}

// FitsUnevenly is like FitsOn for all known nodes, usable or not. Unlike FitsOn, it lets each node take as many
// members as fit on it.
func (e *Engine) FitsUnevenly(s gang.Spec, allowed func(node string) bool) (fits bool) {
	s.MembersPerNode = 1
	r, _ := e.state.Shapes.Request(Gang{Spec: &s, Accepted: true}, s.GPUs)
	for _, model := range e.state.Placer.ModelsFor(r) {
		e.state.Placer.Descend(e.state.Cluster.Root(), -1, r.Require, func(*cluster.Domain) bool { return !fits }, func(d *cluster.Domain) {
			members := 0
			for _, n := range e.state.Placer.Eligible(d, r, model, cluster.Total) {
				for s.MembersPerNode = 1; allowed(n.ID) && s.MembersPerNode*r.PerNode <= len(n.GPUs) && n.Fits(cluster.Total, s.NodeNeed()); s.MembersPerNode++ {
					members++
				}
			}
			fits = members >= r.Members
		})
	}
	return fits
}

// FitsOn reports whether enough of the allowed nodes could run a gang if they were idle. It ignores topology segments.
func (e *Engine) FitsOn(s *gang.Spec, v cluster.View, allowed func(node string) bool) (fits bool) {
	r, _ := e.state.Shapes.Request(Gang{Spec: s, Accepted: true}, s.GPUs) // Request returns no error for an accepted gang.
	for _, model := range e.state.Placer.ModelsFor(r) {
		large := func(d *cluster.Domain) bool { return !fits && d.NodesWith(v, model, r.PerNode) >= r.Members }
		e.state.Placer.Descend(e.state.Cluster.Root(), -1, r.Require, large, func(d *cluster.Domain) {
			fits = len(slices.DeleteFunc(e.state.Placer.Eligible(d, r, model, v), func(n *cluster.Node) bool { return !allowed(n.ID) })) >= r.Members
		})
	}
	return fits
}

// CheckTenants returns an error if gangs of these tenants would together exceed the limit on unconfigured tenants.
// The error is a *gang.RefusedError.
func (e *Engine) CheckTenants(now time.Time, names ...string) error {
	return e.state.Ledger.Admit(now, names)
}

// Check returns an error unless the idle, healthy cluster could run a gang. perNode is the number of GPUs of each
// member. The error is a *gang.RefusedError.
func (e *Engine) Check(s gang.Spec) (perNode int, err error) {
	if !slices.ContainsFunc(e.state.Config.Tiers, func(t Tier) bool { return t.Name == s.Tier }) {
		return 0, shape.UnknownTier(s.Tier, e.state.Config.Tiers)
	}
	pending, err := admit.Check(e.state.Queue, Gang{Spec: &s}, e.state.Tier(s.Tier), e.state.Ledger.Account(s.Tenant))
	e.state.Ledger.Prune(e.state.Now)
	if err != nil {
		return 0, err
	}
	return pending.Sizes[0].PerNode / s.Sharing(), nil
}

// Load returns the load time of a gang.Spec.LoadKey: the measured one, or else the configured one.
func (e *Engine) Load(key string) time.Duration { return e.state.Models.Load(key) }

// WakeTime returns the wake time of a gang.Spec.LoadKey: the measured one, or else the configured one.
// If it is 0, the engine assumes AssumedWake.
func (e *Engine) WakeTime(key string) time.Duration { return e.state.Models.KnownWake(key) }

// MayStarve returns the tiers whose gangs may wait forever, because they have a higher tier above them and no min_share.
func MayStarve(tiers []Tier) []string {
	var out []string
	for _, t := range tiers {
		if t.MinShare == 0 && slices.ContainsFunc(tiers, func(o Tier) bool { return o.Priority > t.Priority }) {
			out = append(out, t.Name)
		}
	}
	return out
}

package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/autoscale"
	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/scheduler"
)

// demand converts gangs to the scheduling engine's form, and adds their estimates, holds and node sets.
type demand struct {
	step          *step.Step
	engine        *feed.Engine
	queue         *gangs.Queue
	caches        *caches.Caches
	budgets       *budgets
	pools         *autoscale.Autoscaler
	estimator     *estimates.Estimator
	templateNodes *nodesets.Constrained
	namedNodes    *nodesets.Named
	forecasts     *view.Forecasts
}

// ForEngine returns the gang for its next attempt, with the current estimates.
func (d *demand) ForEngine(g *gangs.Gang) scheduler.Gang {
	out := g.ForEngine()
	out.Spec = d.estimator.WithEstimates(out.Spec)
	out.Held = d.Held(g)
	d.pools.HandleEnqueued(out)
	out.Within = d.nodeSets(g)
	return out
}

// nodeSets returns the names of the node sets to which a gang is restricted.
func (d *demand) nodeSets(g *gangs.Gang) []string {
	cached := d.caches.Track(d.step.Now(), g.ID(), g.Spec())
	return slices.Concat(cached, d.templateNodes.SetsOf(g.Spec()), d.namedNodes.SetsOf(g.ID(), g.Spec()), d.pools.SpotSets(g.ID()))
}

// Fits reports whether a gang could run on the GPUs that are in service, if they were idle.
func (d *demand) Fits(g *gangs.Gang) bool {
	request := g.ForEngine()
	request.Within = slices.Concat(d.templateNodes.SetsOf(g.Spec()), d.namedNodes.SetsOf(g.ID(), g.Spec()), d.pools.SpotSets(g.ID()))
	return d.engine.CouldRun(request, g.SmallestSize())
}

// Held reports whether the engine must not start a gang.
func (d *demand) Held(g *gangs.Gang) bool {
	return g.Held() || len(g.LostWriters()) > 0 || d.budgets.blocks(g) || g.IsCheck()
}

// RecordArrival records a gang's arrival for the forecast, when the gang first becomes eligible to start.
func (d *demand) RecordArrival(g *gangs.Gang) {
	d.forecasts.RecordArrival(d.ForForecast(g), d.step.Now())
}

// ForForecast is like ForEngine, but has no side effects. It omits the node sets for cached weights, because
// computing them changes the caches' state.
func (d *demand) ForForecast(g *gangs.Gang) scheduler.Gang {
	out := g.ForEngine()
	out.Spec = d.estimator.WithEstimates(out.Spec)
	for _, r := range d.templateNodes.Restrictions(g.Spec()) {
		out.Within = append(out.Within, r.Name)
	}
	return out
}

package whatif

import (
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/sim"
)

// learner learns run times during a replay, as a leader does, for the gangs whose owners gave no estimate.
type learner struct {
	timings *timings.History
	gangs   map[gang.ID]*history.Gang
	// unestimated lists the gangs whose class has no estimate yet. They move to revised when it gets one.
	unestimated map[timings.Class][]gang.ID
	revised     []gang.ID
}

// NewEstimator returns the estimator for one replay of the history.
func (h *History) NewEstimator() sim.Estimator {
	l := &learner{
		timings: timings.New(new(writeset.Set)), gangs: make(map[gang.ID]*history.Gang, len(h.Gangs)),
		unestimated: make(map[timings.Class][]gang.ID),
	}
	for _, g := range h.Gangs {
		l.gangs[g.ID] = g
	}
	return l
}

// Estimate is part of sim.Estimator.
func (l *learner) Estimate(g *config.ScenarioGang) (estimate time.Duration, learned bool) {
	if l.gangs[g.ID].CustomCommand {
		return g.Spec.Estimate, g.Spec.LearnedEstimate
	}
	spec := l.timings.WithEstimates(g.Spec)
	if spec.Estimate == 0 {
		class := timings.ClassOf(spec)
		l.unestimated[class] = append(l.unestimated[class], g.ID)
	}
	return spec.Estimate, spec.LearnedEstimate
}

// Finished is part of sim.Estimator.
func (l *learner) Finished(g *config.ScenarioGang) {
	if recorded := l.gangs[g.ID]; recorded.State != gang.Succeeded || recorded.CustomCommand {
		return
	}
	class := timings.ClassOf(g.Spec)
	l.timings.Observe(class, timings.Run, g.Duration, time.Time{})
	if l.timings.Estimate(class) > 0 {
		l.revised = append(l.revised, l.unestimated[class]...)
		delete(l.unestimated, class)
	}
}

// TakeRevised is part of sim.Reviser.
func (l *learner) TakeRevised() []gang.ID {
	revised := l.revised
	l.revised = nil
	return revised
}

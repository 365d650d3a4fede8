package sim

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Reviser is an Estimator that, like a leader, also estimates gangs that arrived before it knew their kind.
type Reviser interface {
	Estimator
	// TakeRevised returns the gangs for which Estimate had no result, and has had one since the last call.
	TakeRevised() []gang.ID
}

// estimate gives a job the estimator's estimate, if there is an estimator.
func (w *world) estimate(j *job) {
	if e := w.options.Estimator; e != nil {
		spec := *j.Spec // copied, because other gangs may share the spec
		spec.Estimate, spec.LearnedEstimate = e.Estimate(&j.ScenarioGang)
		j.Spec = &spec
	}
}

// reviseEstimates submits pending gangs again with their new estimate. A running gang has it in its next attempt.
func (w *world) reviseEstimates() {
	r, revises := w.options.Estimator.(Reviser)
	if !revises {
		return
	}
	for _, id := range r.TakeRevised() {
		j := w.jobs[id]
		w.estimate(j)
		if j.stage == waiting && w.engine.IsPending(id) {
			w.withdraw(j)
			w.submit(j, time.Time{})
		}
	}
}

package strays

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// orphanRecheck is how long a gang is kept out of the queue before the tracker checks again whether an orphan is running it.
const orphanRecheck = time.Second

// gangsOf returns the recorded gangs whose work an orphan is doing. If the orphan's gang has no record, it may have
// been submitted again under a new ID, as a handle does. It is then found by its idempotency key.
func (s *Tracker) gangsOf(o *orphan) []*gangs.Gang {
	if g := s.gangs.Get(o.run.Gang); g != nil {
		return []*gangs.Gang{g}
	}
	return s.gangs.WithKey(o.submission)
}

// isReplaced reports whether an orphan's gang was submitted again, and has since started or been cancelled.
func (s *Tracker) isReplaced(o *orphan) bool {
	resubmitted := s.gangsOf(o)
	started := slices.ContainsFunc(resubmitted, func(g *gangs.Gang) bool { return g.Attempt() > 0 })
	wanted := slices.ContainsFunc(resubmitted, func(g *gangs.Gang) bool { return g.State() != gang.Cancelled })
	return s.gangs.Get(o.run.Gang) == nil && len(resubmitted) > 0 && (started || !wanted)
}

// Runs reports whether an orphan does the work of a gang.
func (s *Tracker) Runs(g *gangs.Gang) bool {
	for _, o := range s.orphans {
		if slices.Contains(s.gangsOf(o), g) {
			return true
		}
	}
	return false
}

// HoldGangs keeps the gangs that orphans are running from starting a second time. Call it before each decision.
func (s *Tracker) HoldGangs(delay func(*gangs.Gang, time.Duration)) {
	for _, id := range step.SortedKeys(s.orphans) {
		for _, g := range s.gangsOf(s.orphans[id]) {
			if g.InEngine() {
				delay(g, orphanRecheck)
			}
		}
	}
}

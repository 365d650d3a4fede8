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
func (t *Tracker) gangsOf(o *orphan) []*gangs.Gang {
	if g := t.gangs.Get(o.run.Gang); g != nil {
		return []*gangs.Gang{g}
	}
	return t.gangs.WithKey(o.submission)
}

// isReplaced reports whether an orphan's gang was submitted again, and has since started or been cancelled.
func (t *Tracker) isReplaced(o *orphan) bool {
	resubmitted := t.gangsOf(o)
	started := slices.ContainsFunc(resubmitted, func(g *gangs.Gang) bool { return g.Attempt() > 0 })
	wanted := slices.ContainsFunc(resubmitted, func(g *gangs.Gang) bool { return g.State() != gang.Cancelled })
	return t.gangs.Get(o.run.Gang) == nil && len(resubmitted) > 0 && (started || !wanted)
}

// HasOrphanFor reports whether an orphan does the work of a gang.
func (t *Tracker) HasOrphanFor(g *gangs.Gang) bool {
	for _, o := range t.orphans {
		if slices.Contains(t.gangsOf(o), g) {
			return true
		}
	}
	return false
}

// HoldGangs keeps the gangs that orphans are running from starting a second time. Call it before each decision.
func (t *Tracker) HoldGangs(delay func(*gangs.Gang, time.Duration)) {
	for _, id := range step.SortedKeys(t.orphans) {
		for _, g := range t.gangsOf(t.orphans[id]) {
			if g.InEngine() {
				delay(g, orphanRecheck)
			}
		}
	}
}

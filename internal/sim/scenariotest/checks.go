package scenariotest

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// StartsWithin fails the test unless a gang first started within limit of its submission.
func (h *History) StartsWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.checkWithin(id, "start", h.Gangs[id].Waits[0], limit)
}

// AllStartWithin applies StartsWithin to every gang of a series. It reports only the first gang that is late.
func (h *History) AllStartWithin(series string, limit time.Duration) {
	h.t.Helper()
	if h.Gangs[gang.ID(series)] != nil { // the only gang of a series has no number in its ID
		h.StartsWithin(gang.ID(series), limit)
		return
	}
	for i := 0; ; i++ {
		g := h.Gangs[gang.ID(fmt.Sprint(series, "-", i))]
		if g == nil && i == 0 {
			h.t.Fatalf("the scenario has no series named %s", series)
		}
		if g == nil || !h.checkWithin(g.ID, "start", g.Waits[0], limit) {
			return
		}
	}
}

// FinishesWithin fails the test unless a gang ended within limit of its submission.
func (h *History) FinishesWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.checkWithin(id, "finish", h.Gangs[id].Span, limit)
}

func (h *History) checkWithin(id gang.ID, verb string, s Span, limit time.Duration) bool {
	h.t.Helper()
	switch {
	case s.To == sim.Forever:
		h.t.Errorf("%s did not %s, want at most %s after %s", id, verb, limit, s.From)
	case s.To-s.From > limit:
		h.t.Errorf("%s took %s to %s, want at most %s after %s", id, s.To-s.From, verb, limit, s.From)
	default:
		return true
	}
	return false
}

// Holds fails the test unless a tenant held want GPUs at time at.
func (h *History) Holds(tenant string, at time.Duration, want int) {
	h.t.Helper()
	got := h.HeldAt(tenant, at)
	if got != want {
		h.t.Errorf("%s held %d GPUs at %s, want %d", tenant, got, at, want)
	}
}

// Stops fails the test unless exactly want of a tenant's attempts ended with the given cause.
func (h *History) Stops(tenant string, cause scheduler.Cause, want int) {
	h.t.Helper()
	got := 0
	for _, a := range h.Attempts {
		if a.Gang.Spec.Tenant == tenant && a.Cause == cause {
			got++
		}
	}
	if got != want {
		h.t.Errorf("gangs of %s were %s %d times, want %d", tenant, cause, got, want)
	}
}

// LosesNothing fails the test if any work had to be repeated.
func (h *History) LosesNothing() {
	h.t.Helper()
	lost := h.Summary.GPUSeconds.Lost
	if lost > 0 {
		h.t.Errorf("%.0f GPU-seconds were lost", lost)
	}
}

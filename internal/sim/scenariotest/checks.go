package scenariotest

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// StartsWithin checks the time from a gang's submission to its first start.
func (h *History) StartsWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.within(id, "start", h.Gangs[id].Waits[0], limit)
}

// AllStartWithin is StartsWithin for the gangs of a series. It reports only the first that is late.
func (h *History) AllStartWithin(series string, limit time.Duration) {
	h.t.Helper()
	if h.Gangs[gang.ID(series)] != nil { // a series of one has no number
		h.StartsWithin(gang.ID(series), limit)
		return
	}
	for i := 0; ; i++ {
		g := h.Gangs[gang.ID(fmt.Sprint(series, "-", i))]
		if g == nil && i == 0 {
			h.t.Fatalf("the scenario has no series named %s", series)
		}
		if g == nil || !h.within(g.ID, "start", g.Waits[0], limit) {
			return
		}
	}
}

// FinishesWithin checks the time from a gang's submission to its end.
func (h *History) FinishesWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.within(id, "finish", h.Gangs[id].Span, limit)
}

func (h *History) within(id gang.ID, verb string, s Span, limit time.Duration) bool {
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

// Holds checks the number of GPUs that a tenant held at a time.
func (h *History) Holds(tenant string, at time.Duration, want int) {
	h.t.Helper()
	got := h.HeldAt(tenant, at)
	if got != want {
		h.t.Errorf("%s held %d GPUs at %s, want %d", tenant, got, at, want)
	}
}

// Stops checks how many of a tenant's attempts ended with a cause.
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

// LosesNothing checks that no work had to be repeated.
func (h *History) LosesNothing() {
	h.t.Helper()
	lost := h.Summary.GPUSeconds.Lost
	if lost > 0 {
		h.t.Errorf("%.0f GPU-seconds were lost", lost)
	}
}

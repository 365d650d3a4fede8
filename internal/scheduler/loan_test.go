package scheduler

import (
	"testing"
	"time"
)

func TestLoan_SlowStartDoesNotUseUpItsTime(t *testing.T) {
	h := blockedWideGang(t)
	h.reconfigure(func(c *Config) { c.Reclaim = ReclaimCheckpointed })
	h.advance(time.Minute)
	h.submitNodes("honest", "backfill", 1, 50*time.Minute)
	h.advance(25 * time.Minute)
	h.apply(Began{ID: "backfill", Attempt: 1})
	h.advance(34 * time.Minute)
	h.apply(Release{Seat{ID: "long", Attempt: 1}})

	r := h.e.state.Runs.ByID["backfill"]
	for r.Stop == nil && r.TimeRunning(h.now) < 2*time.Hour {
		h.advance(time.Minute)
	}
	if ran := r.TimeRunning(h.now); ran < 65*time.Minute || ran > 70*time.Minute {
		t.Errorf("the backfilled gang ran for %s, want its estimate of 50m, 15m more, and at most one review period", ran)
	}
}

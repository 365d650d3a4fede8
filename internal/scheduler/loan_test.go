package scheduler

import (
	"testing"
	"time"
)

func TestLoan_SlowStartDoesNotUseUpItsTime(t *testing.T) {
	b := blockedWideGang(t)
	b.reconfigure(func(c *Config) { c.Reclaim = ReclaimCheckpointed })
	b.advance(time.Minute)
	b.submitOf("honest", "backfill", 1, 50*time.Minute)
	b.advance(25 * time.Minute)
	b.apply(Began{ID: "backfill", Attempt: 1})
	b.advance(34 * time.Minute)
	b.apply(Release{Seat{ID: "long", Attempt: 1}})

	r := b.e.state.Runs.ByID["backfill"]
	for r.Stop == nil && r.Ran(b.now) < 2*time.Hour {
		b.advance(time.Minute)
	}
	if ran := r.Ran(b.now); ran < 65*time.Minute || ran > 70*time.Minute {
		t.Errorf("it ran for %s, want its estimate of 50m, 15m more, and at most one review period", ran)
	}
}

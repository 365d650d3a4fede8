package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// A gang may grow onto free GPUs of its node if the memory that it needs is the memory that it releases itself.
func TestGrow_ReusesTheGangsOwnMemory(t *testing.T) {
	n := nodeWithResources("n-3")
	for i := range 2 { // these GPUs are chosen last
		n.GPUs[6+i].Faults = 3
	}
	h := newHarness(t, n)
	h.submit(gangNeeding("first", "high", 6, gang.Need{}, time.Hour))
	g := gangNeeding("grows", "high", 4, gang.Need{MemoryMiB: 60 * gib}, time.Hour)
	g.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
	g.Spec.Elastic = []gang.Size{{GPUs: 2, Run: 2 * time.Hour}, {GPUs: 4, Run: time.Hour}}
	g.Spec.GPUsPerNode = 0
	h.submit(g)
	if _, placed := h.outcome("grows"); !slices.Equal(placed[0].GPUs, []int{6, 7}) {
		t.Fatalf("the gang started on %v, want GPUs 6 and 7", placed)
	}
	h.apply(Release{Seat{ID: "first", Attempt: 1}})
	if stop, ok := h.decisions[len(h.decisions)-1].(Stop); !ok || stop.To != 4 {
		t.Fatalf("decided %+v", h.decisions)
	}
	h.decisions = nil
	h.apply(Tick{})
	if len(h.decisions) > 0 || h.e.state.Counts.BrokenPlans > 0 {
		t.Errorf("a Tick returned %+v with %d broken plans, want none of either", h.decisions, h.e.state.Counts.BrokenPlans)
	}
	h.apply(Release{Seat{ID: "grows", Attempt: 1}})
	g.Attempt = 2
	g.Accepted = true
	h.submit(g)
	if _, placed := h.outcome("grows"); placed == nil || !slices.Equal(placed[0].GPUs, []int{0, 1, 2, 3}) {
		t.Errorf("decided %+v", h.decisions)
	}
}

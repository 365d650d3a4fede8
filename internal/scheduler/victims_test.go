package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// A tenant gives back only the GPUs that it borrowed. If those free only one node of a segment, the victims are
// chosen in another segment, even at a higher cost.
func TestVictims_SkipASegmentBeyondTheBorrowedGPUs(t *testing.T) {
	h := newHarness(t)
	h.e = New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "low", Priority: 1}},
		Tenants: []Tenant{{Name: "owner", Guaranteed: 16}, {Name: "lender", Guaranteed: 8}}})
	for i, leaf := range []string{"l0", "l0", "l1", "l1"} {
		h.apply(NodeSet{benchNode(fmt.Sprint("n-", i), leaf)})
	}
	for i := range 16 { // too many candidates for the exact search
		h.submit(gangNeeding(fmt.Sprint("small", i), "low", 1, gang.Need{}, 10*time.Hour))
	}
	h.advance(time.Hour)
	h.submitNodes("lender", "a", 1, 10*time.Hour)
	h.submitNodes("lender", "b", 1, 10*time.Hour)
	h.advance(time.Minute)
	g := gangNeeding("asks", "low", 16, gang.Need{}, time.Hour)
	g.Spec.Tenant = "owner"
	g.Spec.GPUsPerNode = 8
	g.Spec.Topology.Segment = 2
	h.submit(g)
	if p := h.e.state.Queue.ByID["asks"].Plan; p == nil || len(p.Victims) != 16 {
		t.Errorf("the gang has the plan %+v, want one with 16 victims", p)
	}
}

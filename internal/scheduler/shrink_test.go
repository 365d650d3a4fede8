package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// A gang does not shrink onto GPUs that have failed, or onto an unschedulable node, because it could not restart there.
func TestShrink_AvoidsUnhealthyGPUsAndNodes(t *testing.T) {
	for name, breaks := range map[string]struct {
		gpus []int
		want Cause
		to   int
	}{
		"all GPUs healthy":    {nil, Resized, 4},
		"five GPUs unhealthy": {[]int{0, 1, 2, 3, 4}, Preempted, 0},
		"two GPUs unhealthy":  {[]int{0, 1}, Resized, 2},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Unix(1_800_000_000, 0)
			low := testGang("low", 1, 8)
			low.Spec.Tier = "background"
			low.Spec.Elastic = []gang.Size{{GPUs: 2, Run: 4 * time.Hour}, {GPUs: 4, Run: 2 * time.Hour}, {GPUs: 8, Run: time.Hour}}
			e := newTestEngine(t, now, Submit{low})
			n := testNode()
			for _, i := range breaks.gpus {
				n.GPUs[i].Healthy = false
			}
			if _, err := e.Apply(NodeSet{n}, now); err != nil {
				t.Fatal(err)
			}
			high := testGang("high", 2, min(4, 8-len(breaks.gpus)))
			out, err := e.Apply(Submit{high}, now)
			if stop, ok := out[0].(Stop); err != nil || !ok || stop.Cause != breaks.want || stop.To != breaks.to {
				t.Errorf("decided %+v, %v", out, err)
			}
			if again, _ := e.Apply(Tick{}, now); len(again) > 0 || e.state.Counts.BrokenPlans > 0 {
				t.Errorf("a Tick returned %+v with %d broken plans, want none of either", again, e.state.Counts.BrokenPlans)
			}
		})
	}
}

// A gang shrinks to whole segments.
func TestShrink_KeepsWholeSegments(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l1"), benchNode("n-3", "l1"))
	g := gangNeeding("elastic", "low", 32, gang.Need{}, time.Hour)
	g.Spec.GPUsPerNode = 8
	g.Spec.Topology.Segment = 2
	g.Spec.Checkpoint = &gang.Checkpoint{}
	g.Spec.Elastic = []gang.Size{{GPUs: 16, Run: 2 * time.Hour}, {GPUs: 32, Run: time.Hour}}
	h.submit(g)
	h.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Hour)) // on n-0
	var ends Together
	for i := range 4 {
		ends = append(ends, Release{Seat{ID: "elastic", Attempt: 1, Member: i}})
	}
	g.Attempt = 2
	g.Accepted = true
	h.decisions = nil
	h.apply(append(ends, Submit{g}))
	if _, at := h.outcome("elastic"); len(at) != 2 || at[0].Node != "n-2" || at[1].Node != "n-3" || h.e.state.Counts.BrokenPlans > 0 {
		t.Errorf("the gang restarted on %v with %d broken plans, want n-2 and n-3 with none", at, h.e.state.Counts.BrokenPlans)
	}
}

// If a shrinking gang fails on the node that it was going to keep, it restarts elsewhere.
func TestShrink_AvoidsTheNodeThatFailed(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l0"))
	g := gangNeeding("elastic", "low", 16, gang.Need{}, time.Hour)
	g.Spec.GPUsPerNode = 8
	g.Spec.Checkpoint = &gang.Checkpoint{}
	g.Spec.Elastic = []gang.Size{{GPUs: 8, Run: 2 * time.Hour}, {GPUs: 16, Run: time.Hour}}
	h.submit(g)                                                        // on n-0 and n-1
	h.submit(gangNeeding("other", "high", 8, gang.Need{}, time.Hour))  // on n-2
	h.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Hour)) // on n-0
	g.Attempt = 2
	g.Accepted = true
	g.Avoid = []string{"n-1"}
	h.decisions = nil
	h.apply(Together{Release{Seat{ID: "elastic", Attempt: 1, Member: 0}}, Release{Seat{ID: "elastic", Attempt: 1, Member: 1}}, Release{Seat{ID: "other", Attempt: 1, Member: 0}}, Submit{g}})
	if _, at := h.outcome("elastic"); len(at) != 1 || at[0].Node != "n-2" {
		t.Errorf("after failing on n-1, the gang restarted on %v, want n-2", at)
	}
}

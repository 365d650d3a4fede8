package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestPrice_SpanningGrowsWithTheRunTime(t *testing.T) {
	for estimate, warm := range map[time.Duration]bool{5 * time.Minute: true, time.Hour: false} {
		h := warmHarness(t, 0, 0)
		for i := range 4 {
			n := benchNode(fmt.Sprint("n-", i), fmt.Sprint("l", i/2))
			h.apply(NodeSet{n})
		}
		for _, node := range []string{"n-0", "n-2"} {
			h.apply(Warm{Place: gang.Member{Node: node, GPUs: firstGPUs(8)}, Model: (&gang.Spec{Model: "a"}).LaneKey()})
		}
		spec := &gang.Spec{Name: "wide", Tier: "low", GPUs: 16, GPUsPerNode: 8, Model: "a", Estimate: estimate}
		h.submit(Gang{ID: "wide", Attempt: 1, Spec: spec})
		at := h.e.state.Runs.ByID["wide"].Place
		if spans := h.e.state.Placer.LevelOf(at) < 0; spans != warm {
			t.Errorf("a gang of %s starts on %v; want it on its warm lanes in two leaves: %t", estimate, at, warm)
		}
	}
}

func elasticVideo(id string, deadline time.Time) Gang {
	g := gangNeeding(id, "low", 8, gang.Need{}, 338*time.Second)
	g.Spec.Elastic = []gang.Size{{GPUs: 2, Run: 925 * time.Second}, {GPUs: 4, Run: 514 * time.Second}, {GPUs: 8, Run: 338 * time.Second}}
	if !deadline.IsZero() {
		g.Spec.DeadlineMillis = deadline.UnixMilli()
	}
	return g
}

func TestPrice_ElasticWidth(t *testing.T) {
	for name, c := range map[string]struct {
		queued   int
		deadline time.Duration
		want     int
	}{
		"alone":                            {0, 0, 8},
		"under load":                       {20, 0, 2},
		"under load, 10m deadline":         {20, 10 * time.Minute, 4},
		"under load, 6m deadline":          {20, 6 * time.Minute, 8},
		"under load, unreachable deadline": {20, time.Minute, 2},
	} {
		h := newHarness(t, benchNode("n-0", "l0"))
		first := elasticVideo("first", time.Time{})
		if c.deadline > 0 {
			first = elasticVideo("first", h.now.Add(c.deadline))
		}
		first.Seq = 1
		all := Together{Submit{first}}
		for i := range c.queued {
			g := elasticVideo(fmt.Sprint("g", i), time.Time{})
			g.Seq = uint64(i + 2)
			all = append(all, Submit{g})
		}
		h.apply(all)
		if h.e.state.Runs.ByID["first"].Size.GPUs() != c.want {
			t.Errorf("%s: the gang started on %d GPUs, want %d", name, h.e.state.Runs.ByID["first"].Size.GPUs(), c.want)
		}
	}
}

func TestDeadline_OrdersATenantsGangs(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	for _, g := range []struct {
		id       string
		deadline time.Duration
	}{{"running", 0}, {"none", 0}, {"distant", 24 * time.Hour}, {"hopeless", time.Second}, {"loose", 9 * time.Minute}, {"tight", 3 * time.Minute}} {
		submitted := gangNeeding(g.id, "low", 8, gang.Need{}, time.Minute)
		if g.deadline > 0 {
			submitted.Spec.DeadlineMillis = h.now.Add(g.deadline).UnixMilli()
		}
		h.submit(submitted)
	}
	if got, want := h.e.queuedIDs(), []gang.ID{"tight", "loose", "none", "distant", "hopeless"}; !slices.Equal(got, want) {
		t.Errorf("queue %v, want %v", got, want)
	}
	h.apply(Release{Seat{ID: "running", Attempt: 1, Member: 0}})
	h.requireNode("tight", "n-0")
}

func TestDeadline_AvoidsAVictimThatWouldMissIt(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("relaxed", "low", "", 10*time.Minute)
	h.advance(time.Second)
	due := gangNeeding("due", "low", 8, gang.Need{}, 10*time.Minute)
	due.Spec.Checkpoint = &gang.Checkpoint{}
	due.Spec.DeadlineMillis = h.now.Add(11 * time.Minute).UnixMilli()
	h.submit(due)
	h.submitModel("draft", "high", "", 2*time.Minute)
	h.requireVictim("draft", "relaxed")
}

func TestTargetWait_PreemptsInsteadOfWaiting(t *testing.T) {
	for target, preempts := range map[time.Duration]bool{0: false, 5 * time.Second: true} {
		h := warmHarness(t, 1, 0)
		cfg := h.e.state.Config
		cfg.Tiers = slices.Clone(cfg.Tiers)
		for i := range cfg.Tiers {
			cfg.Tiers[i].TargetWait = target
		}
		h.apply(Reconfigure{cfg})
		victim := gangNeeding("victim", "low", 8, gang.Need{}, 10*time.Minute)
		victim.Spec.Model = "a" // The victim cannot checkpoint, so stopping it loses almost 10 minutes.
		h.submit(victim)
		h.advance(630 * time.Second)
		h.submitModel("draft", "high", "a", time.Minute)
		if h.e.Preempting("draft") != preempts {
			t.Errorf("with a target_wait of %s and a lane due in 10s, preempts = %t", target, !preempts)
		}
	}
}

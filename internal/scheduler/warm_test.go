package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// warmHarness returns a harness for whole-node gangs of the models a, b and c, which load in 40 s.
func warmHarness(t *testing.T, nodes, minWarmOfA int) *harness {
	b := newHarness(t)
	cfg := b.e.state.Config
	cfg.Models = []Model{{Name: "a", Load: 40 * time.Second, MinWarm: minWarmOfA}, {Name: "b", Load: 40 * time.Second}, {Name: "c", Load: 40 * time.Second}}
	b.e = New(cfg)
	for i := range nodes {
		b.apply(NodeSet{benchNode(fmt.Sprint("n-", i), "l0")})
	}
	return b
}

func (b *harness) submitModel(id, tier, model string, estimate time.Duration) {
	b.t.Helper()
	g := gangNeeding(id, tier, 8, gang.Need{}, estimate)
	g.Spec.Model = model
	g.Spec.Checkpoint = &gang.Checkpoint{Restore: time.Second}
	b.submit(g)
}

func (b *harness) wantNode(id gang.ID, node string) {
	b.t.Helper()
	if _, at := b.start(id); len(at) != 1 || at[0].Node != node {
		b.t.Fatalf("%s started on %v, want %s", id, at, node)
	}
}

func (b *harness) wantVictim(of, victim gang.ID) {
	b.t.Helper()
	if r, _, _ := b.e.Explainer(b.now).Reason(of); !slices.Equal(r.Victims, []gang.ID{victim}) {
		b.t.Fatalf("%s: %+v, want victim %s", of, r, victim)
	}
}

func TestGangWaitsForAWarmLaneAtAMeasuredLoadTime(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.apply(ModelLoad{"new", 30 * time.Second})
	b.submitModel("first", "low", "new", time.Minute)
	b.advance(85 * time.Second)
	b.submitModel("second", "low", "new", time.Minute)
	r, _, _ := b.e.Explainer(b.now).Reason("second")
	if r.Code != client.WaitWarmLane || r.Model != "new" || r.SavesMillis != 30_000 || r.StartsInMillis != 5000 {
		t.Fatalf("reason %+v", r)
	}
	b.apply(ModelLoad{Model: "new"})
	b.wantNode("second", "n-1")
}

func TestFreedLaneGoesToItsModel(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.submitModel("a1", "low", "a", 5*time.Minute)
	b.submitModel("b1", "low", "b", 6*time.Minute)
	b.advance(5 * time.Minute)
	b.submitModel("b2", "low", "b", 5*time.Minute)
	b.submitModel("a2", "low", "a", 5*time.Minute)
	b.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	b.wantNode("a2", "n-0")
}

func TestPreemptorPrefersAVictimOfItsModel(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.submitModel("a1", "low", "a", time.Hour)
	b.submitModel("b1", "low", "b", time.Hour)
	b.advance(time.Minute)
	b.submitModel("draft", "high", "b", time.Minute)
	b.wantVictim("draft", "b1")
}

func TestLoadingGangIsNotPreempted(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.submitModel("loaded", "low", "a", time.Hour)
	b.advance(time.Minute)
	b.submitModel("loading", "low", "b", time.Hour)
	b.submitModel("draft", "high", "c", time.Minute)
	b.wantVictim("draft", "loaded")
}

func TestLeastValuableWeightsAreEvicted(t *testing.T) {
	for _, model := range []string{"c", ""} {
		for minWarm, node := range []string{"n-1", "n-0"} {
			b := warmHarness(t, 2, minWarm)
			b.submitModel("popular", "low", "b", time.Hour)
			b.submitModel("rare", "low", "a", time.Hour)
			b.advance(time.Minute)
			b.apply(Release{Seat{ID: "rare", Attempt: 1, Member: 0}})
			b.advance(10 * time.Minute)
			b.apply(Release{Seat{ID: "popular", Attempt: 1, Member: 0}})
			b.submitModel("other", "low", model, time.Minute)
			b.wantNode("other", node)
		}
	}
}

func TestMinWarmDoesNotStallAnIdleCluster(t *testing.T) {
	b := warmHarness(t, 1, 1)
	b.submitModel("a1", "low", "a", time.Minute)
	b.advance(100 * time.Second)
	b.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	b.submitModel("b1", "high", "b", 10*time.Minute)
	b.wantNode("b1", "n-0")
}

func TestReservedWarmLaneIsReportedAsReserved(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.submitModel("long", "low", "a", 5*time.Minute)
	b.submitModel("short", "low", "a", 10*time.Second)
	b.advance(50 * time.Second)
	b.apply(Release{Seat{ID: "short", Attempt: 1, Member: 0}})
	wide := gangNeeding("wide", "low", 16, gang.Need{}, time.Minute)
	wide.Spec.GPUsPerNode = 8
	b.submit(wide)
	for i := range 6 { // more gangs than can hold reservations
		id := fmt.Sprint("late-", i)
		b.submitModel(id, "low", "a", 10*time.Minute)
		if r, _, _ := b.e.Explainer(b.now).Reason(gang.ID(id)); r.Code != client.WaitReserved || r.BlockedBy != "wide" {
			t.Errorf("%s: %+v", id, r)
		}
	}
}

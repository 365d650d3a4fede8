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
	h := newHarness(t)
	cfg := h.e.state.Config
	cfg.Models = []Model{{Name: "a", Load: 40 * time.Second, MinWarm: minWarmOfA}, {Name: "b", Load: 40 * time.Second}, {Name: "c", Load: 40 * time.Second}}
	h.e = New(cfg)
	for i := range nodes {
		h.apply(NodeSet{benchNode(fmt.Sprint("n-", i), "l0")})
	}
	return h
}

func (h *harness) submitModel(id, tier, model string, estimate time.Duration) {
	h.t.Helper()
	g := gangNeeding(id, tier, 8, gang.Need{}, estimate)
	g.Spec.Model = model
	g.Spec.Checkpoint = &gang.Checkpoint{Restore: time.Second}
	h.submit(g)
}

func (h *harness) requireNode(id gang.ID, node string) {
	h.t.Helper()
	if _, at := h.outcome(id); len(at) != 1 || at[0].Node != node {
		h.t.Fatalf("%s started on %v, want %s", id, at, node)
	}
}

func (h *harness) requireVictim(of, victim gang.ID) {
	h.t.Helper()
	if r, _, _ := h.e.Explainer(h.now).Reason(of); !slices.Equal(r.Victims, []gang.ID{victim}) {
		h.t.Fatalf("%s: %+v, want victim %s", of, r, victim)
	}
}

func TestWarm_GangWaitsForALaneGivenAMeasuredLoadTime(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.apply(ModelLoad{"new", 30 * time.Second})
	h.submitModel("first", "low", "new", time.Minute)
	h.advance(85 * time.Second)
	h.submitModel("second", "low", "new", time.Minute)
	r, _, _ := h.e.Explainer(h.now).Reason("second")
	if r.Code != client.WaitWarmLane || r.Model != "new" || r.SavesMillis != 30_000 || r.StartsInMillis != 5000 {
		t.Fatalf("got the reason %+v, want a wait of 5s for a warm lane that saves 30s", r)
	}
	h.apply(ModelLoad{Model: "new"})
	h.requireNode("second", "n-1")
}

func TestWarm_EveryGangOfABatchHasAnExpectedStart(t *testing.T) {
	h := warmHarness(t, 4, 0)
	h.submitModel("first", "low", "a", 3*time.Second)
	h.advance(41 * time.Second)
	for i := range 12 { // more gangs than can hold reservations
		id := fmt.Sprint("clip-", i)
		h.submitModel(id, "low", "a", 3*time.Second)
		want := int64(2000 + 3000*i)
		if r, _, _ := h.e.Explainer(h.now).Reason(gang.ID(id)); r.Code != client.WaitWarmLane || r.StartsInMillis != want {
			t.Errorf("%s has the reason %+v, want a wait of %d ms for a warm lane", id, r, want)
		}
	}
}

func TestWarm_FreedLaneGoesToAGangOfItsModel(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("a1", "low", "a", 5*time.Minute)
	h.submitModel("b1", "low", "b", 6*time.Minute)
	h.advance(5 * time.Minute)
	h.submitModel("b2", "low", "b", 5*time.Minute)
	h.submitModel("a2", "low", "a", 5*time.Minute)
	h.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	h.requireNode("a2", "n-0")
}

func TestWarm_PreemptorPrefersAVictimOfItsModel(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("a1", "low", "a", time.Hour)
	h.submitModel("b1", "low", "b", time.Hour)
	h.advance(time.Minute)
	h.submitModel("draft", "high", "b", time.Minute)
	h.requireVictim("draft", "b1")
}

func TestWarm_LoadingGangIsNotPreempted(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("loaded", "low", "a", time.Hour)
	h.advance(time.Minute)
	h.submitModel("loading", "low", "b", time.Hour)
	h.submitModel("draft", "high", "c", time.Minute)
	h.requireVictim("draft", "loaded")
}

func TestWarm_LeastValuableModelIsEvicted(t *testing.T) {
	for _, model := range []string{"c", ""} {
		for minWarm, node := range []string{"n-1", "n-0"} {
			h := warmHarness(t, 2, minWarm)
			h.submitModel("popular", "low", "b", time.Hour)
			h.submitModel("rare", "low", "a", time.Hour)
			h.advance(time.Minute)
			h.apply(Release{Seat{ID: "rare", Attempt: 1, Member: 0}})
			h.advance(10 * time.Minute)
			h.apply(Release{Seat{ID: "popular", Attempt: 1, Member: 0}})
			h.submitModel("other", "low", model, time.Minute)
			h.requireNode("other", node)
		}
	}
}

func TestWarm_MinWarmDoesNotStallAnIdleCluster(t *testing.T) {
	h := warmHarness(t, 1, 1)
	h.submitModel("a1", "low", "a", time.Minute)
	h.advance(100 * time.Second)
	h.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	h.submitModel("b1", "high", "b", 10*time.Minute)
	h.requireNode("b1", "n-0")
}

func TestWarm_ReservedLaneIsReportedAsReserved(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("long", "low", "a", 5*time.Minute)
	h.submitModel("short", "low", "a", 10*time.Second)
	h.advance(50 * time.Second)
	h.apply(Release{Seat{ID: "short", Attempt: 1, Member: 0}})
	wide := gangNeeding("wide", "low", 16, gang.Need{}, time.Minute)
	wide.Spec.GPUsPerNode = 8
	h.submit(wide)
	for i := range 6 { // more gangs than can hold reservations
		id := fmt.Sprint("late-", i)
		h.submitModel(id, "low", "a", 10*time.Minute)
		if r, _, _ := h.e.Explainer(h.now).Reason(gang.ID(id)); r.Code != client.WaitReserved || r.BlockedBy != "wide" {
			t.Errorf("%s has the reason %+v, want it blocked by the reservation of wide", id, r)
		}
	}
}

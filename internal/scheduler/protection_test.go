package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// scaledHarness is warmHarness with the default protection.
func scaledHarness(t *testing.T, nodes int, confirms bool) *harness {
	cfg := warmHarness(t, 0, 0).e.state.Config
	for i := range cfg.Tiers {
		cfg.Tiers[i].ScaledProtection = true
	}
	cfg.ConfirmsStarts = confirms
	h := newHarness(t)
	h.e = New(cfg)
	for i := range nodes {
		h.apply(NodeSet{benchNode(fmt.Sprint("n-", i), "l0")})
	}
	return h
}

// preemptedAfter advances the clock until a gang has victims, and returns how long that took.
func (h *harness) preemptedAfter(id gang.ID) time.Duration {
	h.t.Helper()
	began := h.now
	for !h.e.Preempting(id) {
		at, ok := h.e.Next()
		if !ok || at.Sub(began) > 24*time.Hour {
			h.t.Fatalf("%s never preempts", id)
		}
		h.now = at
		h.apply(Tick{})
	}
	return h.now.Sub(began)
}

func TestProtection_ScalesWithTheRestartCost(t *testing.T) {
	for model, want := range map[string]time.Duration{
		"a": 40 * time.Second,                  // The victim keeps its lane, and saves instantly.
		"b": 40*time.Second + 2*40*time.Second, // The victim would have to load its model again.
	} {
		h := scaledHarness(t, 1, false)
		h.submitModel("victim", "low", "a", time.Hour)
		h.submitModel("draft", "high", model, time.Minute)
		if got := h.preemptedAfter("draft"); got != want {
			t.Errorf("a gang of model %s preempts after %s, want %s", model, got, want)
		}
	}
}

func TestProtection_CountsFromTheConfirmedFirstStep(t *testing.T) {
	h := scaledHarness(t, 1, true)
	h.submitModel("victim", "low", "", time.Hour)
	h.submitModel("draft", "high", "", time.Minute)
	h.advance(5 * time.Minute)
	if h.e.Preempting("draft") {
		t.Fatal("a gang is preempted before its first step")
	}
	h.apply(Began{ID: "victim", Attempt: 1})
	if got := h.preemptedAfter("draft"); got != 10*time.Minute {
		t.Errorf("a gang that took 5m to start is preempted after %s, want 10m", got)
	}
}

func TestProtection_DoublesWithoutProgress(t *testing.T) {
	h := scaledHarness(t, 1, false)
	h.submit(gangNeeding("victim", "low", 8, gang.Need{}, 10*time.Minute))
	spec := h.e.state.Runs.ByID["victim"].Spec
	for i, want := range []time.Duration{0, 30 * time.Second, time.Minute, 2 * time.Minute} {
		draft := gang.ID(fmt.Sprint("draft-", i))
		h.submit(gangNeeding(string(draft), "high", 8, gang.Need{}, time.Minute))
		if got := h.preemptedAfter(draft); got != want {
			t.Fatalf("attempt %d is preempted after %s, want %s", i+1, got, want)
		}
		h.apply(Together{Release{Seat{ID: "victim", Attempt: i + 1, Member: 0}}, Submit{Gang{ID: "victim", Seq: 1, Attempt: i + 2, Spec: spec, Accepted: true}}})
		h.apply(Release{Seat{ID: draft, Attempt: 1, Member: 0}})
	}
}

func TestProtection_GrowsIfShortAttemptsSaveOnlyAtStartup(t *testing.T) {
	h := scaledHarness(t, 1, false)
	g := gangNeeding("victim", "low", 8, gang.Need{}, 14*time.Minute)
	g.Spec.Checkpoint = &gang.Checkpoint{}
	h.submit(g)
	for i, want := range []time.Duration{0, 90 * time.Second, 270 * time.Second} {
		h.advance(90 * time.Second)
		draft := gang.ID(fmt.Sprint("draft-", i))
		h.submit(gangNeeding(string(draft), "high", 8, gang.Need{}, time.Minute))
		if got := h.preemptedAfter(draft); got != want {
			t.Fatalf("attempt %d is preempted after %s, want %s", i+1, got, want)
		}
		again := Gang{ID: "victim", Seq: 1, Attempt: i + 2, Spec: g.Spec, Accepted: true, Done: time.Duration(i+1) * 5 * time.Second}
		h.apply(Together{Release{Seat{ID: "victim", Attempt: i + 1, Member: 0}}, Submit{again}})
		h.apply(Release{Seat{ID: draft, Attempt: 1, Member: 0}})
	}
}

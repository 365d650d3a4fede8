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
	b := newHarness(t)
	b.e = New(cfg)
	for i := range nodes {
		b.apply(NodeSet{benchNode(fmt.Sprint("n-", i), "l0")})
	}
	return b
}

// preemptedAfter advances the clock until a gang has victims, and returns how long that took.
func (b *harness) preemptedAfter(id gang.ID) time.Duration {
	b.t.Helper()
	began := b.now
	for !b.e.Preempting(id) {
		at, ok := b.e.Next()
		if !ok || at.Sub(began) > 24*time.Hour {
			b.t.Fatalf("%s never preempts", id)
		}
		b.now = at
		b.apply(Tick{})
	}
	return b.now.Sub(began)
}

func TestProtection_ScalesWithTheRestartCost(t *testing.T) {
	for model, want := range map[string]time.Duration{
		"a": 40 * time.Second,                  // the victim keeps its lane, and saves instantly
		"b": 40*time.Second + 2*40*time.Second, // it would have to load again
	} {
		b := scaledHarness(t, 1, false)
		b.submitModel("victim", "low", "a", time.Hour)
		b.submitModel("draft", "high", model, time.Minute)
		if got := b.preemptedAfter("draft"); got != want {
			t.Errorf("a gang of model %s preempts after %s, want %s", model, got, want)
		}
	}
}

func TestProtection_CountsFromTheConfirmedFirstStep(t *testing.T) {
	b := scaledHarness(t, 1, true)
	b.submitModel("victim", "low", "", time.Hour)
	b.submitModel("draft", "high", "", time.Minute)
	b.advance(5 * time.Minute)
	if b.e.Preempting("draft") {
		t.Fatal("a gang is preempted before its first step")
	}
	b.apply(Began{ID: "victim", Attempt: 1})
	if got := b.preemptedAfter("draft"); got != 10*time.Minute {
		t.Errorf("a gang that took 5m to start is preempted after %s, want 10m", got)
	}
}

func TestProtection_DoublesWithoutProgress(t *testing.T) {
	b := scaledHarness(t, 1, false)
	b.submit(gangNeeding("victim", "low", 8, gang.Need{}, 10*time.Minute))
	spec := b.e.state.Runs.ByID["victim"].Spec
	for i, want := range []time.Duration{0, 30 * time.Second, time.Minute, 2 * time.Minute} {
		draft := gang.ID(fmt.Sprint("draft-", i))
		b.submit(gangNeeding(string(draft), "high", 8, gang.Need{}, time.Minute))
		if got := b.preemptedAfter(draft); got != want {
			t.Fatalf("attempt %d is preempted after %s, want %s", i+1, got, want)
		}
		b.apply(Together{Release{Seat{ID: "victim", Attempt: i + 1, Member: 0}}, Submit{Gang{ID: "victim", Seq: 1, Attempt: i + 2, Spec: spec, Accepted: true}}})
		b.apply(Release{Seat{ID: draft, Attempt: 1, Member: 0}})
	}
}

func TestProtection_GrowsIfShortAttemptsSaveOnlyAtStartup(t *testing.T) {
	b := scaledHarness(t, 1, false)
	g := gangNeeding("victim", "low", 8, gang.Need{}, 14*time.Minute)
	g.Spec.Checkpoint = &gang.Checkpoint{}
	b.submit(g)
	for i, want := range []time.Duration{0, 90 * time.Second, 270 * time.Second} {
		b.advance(90 * time.Second)
		draft := gang.ID(fmt.Sprint("draft-", i))
		b.submit(gangNeeding(string(draft), "high", 8, gang.Need{}, time.Minute))
		if got := b.preemptedAfter(draft); got != want {
			t.Fatalf("attempt %d is preempted after %s, want %s", i+1, got, want)
		}
		again := Gang{ID: "victim", Seq: 1, Attempt: i + 2, Spec: g.Spec, Accepted: true, Done: time.Duration(i+1) * 5 * time.Second}
		b.apply(Together{Release{Seat{ID: "victim", Attempt: i + 1, Member: 0}}, Submit{again}})
		b.apply(Release{Seat{ID: draft, Attempt: 1, Member: 0}})
	}
}

package registry

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

func (f *fixture) startRollout(digest string) error {
	f.withLock(func() { f.usage.Nodes = []weights.NodeStatus{{State: weights.Ready}} })
	return f.registry.StartRollout(f.t.Context(), "wan", catalog.Rollout{Digest: digest, Percent: 100})
}

func (f *fixture) awaitPhase(phase catalog.Phase) catalog.Rollout {
	f.t.Helper()
	var s catalog.Status
	f.eventually(string(phase), func() bool {
		s, _ = f.registry.Status(f.t.Context(), "wan")
		return s.Rollout.Phase == phase
	})
	return s.Rollout
}

func TestRollout_HaltLastsUntilAnOperatorActs(t *testing.T) {
	f := newFixture(t)
	current, broken, fixed := f.push("wan", "a"), f.push("wan", "b"), f.push("wan", "c")
	f.withLock(func() { f.loadFailure = "a shard is missing" })
	f.must(f.startRollout(broken))
	f.awaitPhase(catalog.Halted)
	f.withLock(func() { f.loadFailure = "" })
	f.failOver()
	if got := f.awaitPhase(catalog.Halted); !strings.Contains(got.Reason, "a shard is missing") {
		t.Errorf("the reason is %q, want the load's failure", got.Reason)
	}
	for what, err := range map[string]error{
		"a new percentage":     f.startRollout(broken),
		"promotion":            f.registry.Promote(t.Context(), "wan", ""),
		"promotion by version": f.registry.Promote(t.Context(), "wan", broken),
	} {
		if !errors.As(err, new(*gang.RefusedError)) {
			t.Errorf("%s returned %v, want a refusal", what, err)
		}
	}
	if got := f.pinnedDigests(gang.Spec{Model: "wan"}, ""); got != current {
		t.Errorf("a gang got %s, want the current version", got)
	}

	f.withLock(func() { f.warmLanes = 1 })
	f.must(f.startRollout(fixed))
	f.awaitPhase(catalog.Serving)
	f.withLock(func() { f.videoFailure = "its videos are black" })
	f.must(f.startRollout(fixed)) // wakes the runner
	f.awaitPhase(catalog.Halted)
	f.must(f.registry.RollBack(t.Context(), "wan"))
	if got := f.pinnedDigests(gang.Spec{Model: "wan"}, ""); got != current {
		t.Errorf("after the rollback, a gang got %s, want the current version", got)
	}
}

func TestPinVideo_GivesAFallbackOnlyIfTheRolloutChose(t *testing.T) {
	f := newFixture(t)
	current, candidate := f.push("wan", "a"), f.push("wan", "b")
	assign := func(model string) *catalog.Assignment {
		assignment, release, err := f.registry.PinVideo(t.Context(), &gang.Spec{Model: model})
		f.must(err)
		release()
		return assignment
	}
	if got := assign("wan"); got != nil {
		t.Errorf("without a rollout, got %+v", got)
	}
	f.withLock(func() { f.warmLanes = 1 })
	f.must(f.startRollout(candidate))
	started := f.awaitPhase(catalog.Serving).Started
	f.must(f.startRollout(candidate))
	if got := assign("wan"); got.Started != started || got.Fallback.Digest != current || got.Named {
		t.Errorf("got %+v, want the rollout of %d with the current version as fallback", got, started)
	}
	if got := assign("wan@" + candidate[:8]); *got != (catalog.Assignment{Started: started, Named: true}) {
		t.Errorf("a request for the candidate got %+v, want no fallback", got)
	}
}

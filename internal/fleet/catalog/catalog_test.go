package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

var firstDigest, secondDigest = strings.Repeat("a", 64), "aaaa" + strings.Repeat("b", 60)

func newModelWithTwoVersions() Model {
	return Model{Schema: gang.SchemaVersion, Name: "org/wan", Current: firstDigest, Versions: []Version{{Digest: firstDigest}, {Digest: secondDigest}}}
}

func TestRoute_SendsExactPercentageToCandidate(t *testing.T) {
	m := newModelWithTwoVersions()
	for percent := range 101 {
		for phase, want := range map[Phase]int{Prefetching: 0, Warming: 0, Serving: percent} {
			m.Rollout = Rollout{Digest: secondDigest, Percent: percent, Phase: phase}
			got := 0
			for n := range uint64(100) {
				if m.Route(n+12345) == secondDigest {
					got++
				}
			}
			if got != want {
				t.Errorf("%d%% while %s: the candidate got %d of 100 requests", percent, phase, got)
			}
		}
	}
}

func TestModel_RolloutTransitions(t *testing.T) {
	m := newModelWithTwoVersions()
	checkStep := func(action string, err error, wantAccepted bool, wantCurrent string) {
		t.Helper()
		if (err == nil) != wantAccepted || m.Current != wantCurrent {
			t.Fatalf("%s: wrong error or current version: got error %v and model %+v", action, err, m)
		}
	}
	checkStep("promote without a rollout", m.Promote(""), false, firstDigest)
	checkStep("roll out the current version", m.Start(Rollout{Digest: firstDigest}), false, firstDigest)
	checkStep("roll out 101%", m.Start(Rollout{Digest: secondDigest, Percent: 101}), false, firstDigest)
	checkStep("roll out", m.Start(Rollout{Digest: secondDigest, Percent: 5, Nodes: 3}), true, firstDigest)
	checkStep("remove the candidate", m.Remove(secondDigest), false, firstDigest)
	checkStep("promote while prefetching", m.Promote(""), false, firstDigest)
	m.Rollout.Phase = Serving
	checkStep("raise the percentage", m.Start(Rollout{Digest: secondDigest, Percent: 50}), true, firstDigest)
	checkStep("promote", m.Promote(""), true, secondDigest)
	checkStep("remove the current version", m.Remove(secondDigest), false, secondDigest)
	checkStep("roll back", m.RollBack(), true, firstDigest)
	checkStep("roll back again", m.RollBack(), false, firstDigest)
	checkStep("promote by name", m.Promote(secondDigest), true, secondDigest)
	checkStep("remove the previous version", m.Remove(firstDigest), true, secondDigest)
	checkStep("roll back to a removed version", m.RollBack(), false, secondDigest)
}

func TestFind_MatchesUniquePrefix(t *testing.T) {
	m := newModelWithTwoVersions()
	if got, err := m.Find("aaaab"); got != secondDigest {
		t.Errorf("Find(unique prefix) = %q, %v, want the second version", got, err)
	}
	if _, err := m.Find("aaaa"); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("Find(ambiguous prefix) returned %v, want a refusal", err)
	}
	if _, err := m.Find("cccc"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Find(unknown prefix) returned %v, want ErrNotFound", err)
	}
}

func FuzzModelRecord(f *testing.F) {
	m := newModelWithTwoVersions()
	m.Rollout = Rollout{Digest: secondDigest, Percent: 50, Phase: Serving}
	f.Add(gang.Encode(m))
	f.Add([]byte(`{"v":1,"name":"org/wan"}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		m, err := Decode(Key("org/wan"), value)
		for ; err == nil; err = m.RollBack() {
			if pin := m.Pin(m.Route(0)); len(pin.Digest) != len(firstDigest) {
				t.Fatalf("invalid pin %+v", pin)
			}
		}
	})
}

func TestPromote_CurrentVersionEndsTheRollout(t *testing.T) {
	m := newModelWithTwoVersions()
	m.Previous = secondDigest
	m.Rollout = Rollout{Digest: secondDigest, Percent: 100, Phase: Serving}
	if err := m.Promote(firstDigest); err != nil || m.Rollout.Active() || m.Route(0) != firstDigest || m.Previous != secondDigest {
		t.Errorf("Promote returned %v and left %+v, want only the rollout removed", err, m)
	}
}

func TestAdvance_IgnoresAChangedRollout(t *testing.T) {
	m := newModelWithTwoVersions()
	m.Rollout = Rollout{Digest: secondDigest, Percent: 60, Phase: Prefetching}
	first := m.Rollout
	for range 2 {
		m.Advance(first)
		if m.Rollout.Phase != Warming || m.Main() != firstDigest {
			t.Fatalf("got %+v, want a rollout in phase Warming", m.Rollout)
		}
	}
	m.Advance(m.Rollout)
	if m.Rollout.Phase != Serving || m.Main() != secondDigest {
		t.Errorf("got %+v, want a rollout that serves most requests", m.Rollout)
	}
}

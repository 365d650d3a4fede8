package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

var one, two = strings.Repeat("a", 64), "aaaa" + strings.Repeat("b", 60)

func twoVersions() Model {
	return Model{Schema: gang.SchemaVersion, Name: "org/wan", Current: one, Versions: []Version{{Digest: one}, {Digest: two}}}
}

func TestRouteSendsExactlyThePercentage(t *testing.T) {
	m := twoVersions()
	for percent := range 101 {
		for phase, want := range map[Phase]int{Prefetching: 0, Warming: 0, Serving: percent} {
			m.Rollout = Rollout{Digest: two, Percent: percent, Phase: phase}
			got := 0
			for n := range uint64(100) {
				if m.Route(n+12345) == two {
					got++
				}
			}
			if got != want {
				t.Errorf("%d%% while %s: the candidate got %d of 100 requests", percent, phase, got)
			}
		}
	}
}

func TestTransitions(t *testing.T) {
	m := twoVersions()
	step := func(what string, err error, accepted bool, current string) {
		t.Helper()
		if (err == nil) != accepted || m.Current != current {
			t.Fatalf("%s: error %v, model %+v", what, err, m)
		}
	}
	step("promote without a rollout", m.Promote(""), false, one)
	step("roll out the current version", m.Start(Rollout{Digest: one}), false, one)
	step("roll out 101%", m.Start(Rollout{Digest: two, Percent: 101}), false, one)
	step("roll out", m.Start(Rollout{Digest: two, Percent: 5, Nodes: 3}), true, one)
	step("remove the candidate", m.Remove(two), false, one)
	step("promote while prefetching", m.Promote(""), false, one)
	m.Rollout.Phase = Serving
	step("raise the percentage", m.Start(Rollout{Digest: two, Percent: 50}), true, one)
	step("promote", m.Promote(""), true, two)
	step("remove the current version", m.Remove(two), false, two)
	step("roll back", m.RollBack(), true, one)
	step("roll back again", m.RollBack(), false, one)
	step("promote by name", m.Promote(two), true, two)
	step("remove the previous version", m.Remove(one), true, two)
	step("roll back to a removed version", m.RollBack(), false, two)
}

func TestFind(t *testing.T) {
	m := twoVersions()
	if got, err := m.Find("aaaab"); got != two {
		t.Errorf("unique prefix: %q, %v", got, err)
	}
	if _, err := m.Find("aaaa"); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("ambiguous prefix: %v", err)
	}
	if _, err := m.Find("cccc"); !errors.Is(err, ErrNotFound) {
		t.Errorf("unknown prefix: %v", err)
	}
}

func FuzzModelRecord(f *testing.F) {
	m := twoVersions()
	m.Rollout = Rollout{Digest: two, Percent: 50, Phase: Serving}
	f.Add(gang.Encode(m))
	f.Add([]byte(`{"v":1,"name":"org/wan"}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		m, err := Decode(Key("org/wan"), value)
		for ; err == nil; err = m.RollBack() {
			if pin := m.Pin(m.Route(0)); len(pin.Digest) != len(one) {
				t.Fatalf("invalid pin %+v", pin)
			}
		}
	})
}

func TestPromote_CurrentVersionEndsTheRollout(t *testing.T) {
	m := twoVersions()
	m.Previous = two
	m.Rollout = Rollout{Digest: two, Percent: 100, Phase: Serving}
	if err := m.Promote(one); err != nil || m.Rollout.Active() || m.Route(0) != one || m.Previous != two {
		t.Errorf("error %v, model %+v", err, m)
	}
}

func TestAdvance_IgnoresAChangedRollout(t *testing.T) {
	m := twoVersions()
	m.Rollout = Rollout{Digest: two, Percent: 60, Phase: Prefetching}
	first := m.Rollout
	for range 2 {
		m.Advance(first)
		if m.Rollout.Phase != Warming || m.Main() != one {
			t.Fatalf("got %+v, want it warming", m.Rollout)
		}
	}
	m.Advance(m.Rollout)
	if m.Rollout.Phase != Serving || m.Main() != two {
		t.Errorf("got %+v, want it serving most requests", m.Rollout)
	}
}

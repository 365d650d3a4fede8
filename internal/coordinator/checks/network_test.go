package checks

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var start = time.Unix(1_800_000_000, 0)

// fakeNetwork is a fake network that responds to probes. Each node's ID is also its UUID and address.
type fakeNetwork struct {
	Network
	now          time.Time
	nodes        []Peer
	blocked      func(from, to string) bool
	unresponsive []string
}

func newFakeNetwork(size int, blocked func(from, to string) bool) *fakeNetwork {
	f := &fakeNetwork{now: start, blocked: blocked}
	for i := range size {
		id := fmt.Sprint("n", i)
		f.nodes = append(f.nodes, Peer{ID: id, UUID: id, Address: id, Domains: []string{fmt.Sprint("leaf", i%2)}})
	}
	return f
}

// probe runs one round of probes and returns all isolated nodes.
func (f *fakeNetwork) probe(suspects ...string) (isolated []string) {
	for _, c := range f.Probe(f.now, suspects, f.nodes) {
		var reached []bool
		for _, peer := range c.Peers {
			reached = append(reached, !f.blocked(c.UUID, peer))
		}
		if !slices.Contains(f.unresponsive, c.UUID) {
			f.RecordResult(c.ID, []string{c.UUID}, reached)
		}
	}
	f.now = f.now.Add(ProbeTimeout)
	f.Conclude(f.now)
	for _, n := range f.nodes {
		if f.Problem(n.ID) != "" {
			isolated = append(isolated, n.ID)
		}
	}
	return isolated
}

func cutOff(ids ...string) func(from, to string) bool {
	return func(from, to string) bool { return slices.Contains(ids, from) || slices.Contains(ids, to) }
}

func TestNetwork_Verdicts(t *testing.T) {
	for name, c := range map[string]struct {
		size    int
		blocked func(from, to string) bool
		mute    []string
		want    string
	}{
		"healthy":                             {3, cutOff(), nil, ""},
		"one node is cut off":                 {3, cutOff("n1"), nil, "n1"},
		"two nodes are cut off":               {5, cutOff("n0", "n1"), nil, "n0 n1"},
		"inbound is blocked":                  {3, func(_, to string) bool { return to == "n0" }, nil, "n0"},
		"outbound is blocked":                 {3, func(from, _ string) bool { return from == "n0" }, nil, "n0"},
		"all are blocked":                     {5, func(_, _ string) bool { return true }, nil, ""},
		"two nodes are too few for a verdict": {2, cutOff("n0"), nil, ""},
		"separate networks":                   {10, func(from, to string) bool { return (from[1]-to[1])%2 != 0 }, nil, ""},
		"the suspect is silent":               {4, cutOff("n0"), []string{"n0"}, ""},
		"a peer is silent":                    {4, cutOff("n0"), []string{"n3"}, "n0"},
		"most are cut off":                    {5, cutOff("n0", "n1", "n2"), nil, "n0 n1 n2"},
	} {
		f := newFakeNetwork(c.size, c.blocked)
		f.unresponsive = c.mute
		if got := strings.Join(f.probe("n0", "n1", "n2"), " "); got != c.want {
			t.Errorf("%s: isolated %q, want %q", name, got, c.want)
		}
	}
}

func TestNetwork_IsolationEnds(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeNetwork)
		probes int
	}{
		"repaired":           {func(f *fakeNetwork) { f.blocked = cutOff() }, 1},
		"its peers are gone": {func(f *fakeNetwork) { f.nodes = f.nodes[:1] }, maxInconclusive},
	} {
		f := newFakeNetwork(3, cutOff("n0"))
		f.probe("n0")
		if len(f.Due(f.now)) > 0 {
			t.Errorf("%s: the next probe is due immediately, want it after ReprobeEvery", name)
		}
		c.change(f)
		for i := 1; i <= c.probes; i++ {
			f.now = f.now.Add(ReprobeEvery)
			if got := f.probe(f.Due(f.now)...); (got == nil) != (i == c.probes) {
				t.Errorf("%s: isolated nodes = %v after probe %d, want the node to return exactly at the last probe", name, got, i)
			}
		}
	}
}

func TestNetwork_IgnoresInvalidAnswers(t *testing.T) {
	f := newFakeNetwork(3, nil)
	for _, c := range f.Probe(start, []string{"n0"}, f.nodes) {
		f.RecordResult(c.ID, []string{"another host"}, []bool{true, true})
		f.RecordResult(c.ID, []string{c.UUID}, []bool{true})
		f.RecordResult(c.ID+100, []string{c.UUID}, []bool{true, true})
	}
	if done := f.Conclude(start); done != nil || !f.Probing("n0") {
		t.Errorf("Conclude() = %v after invalid answers, want the probe still running", done)
	}
}

package whatif

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/sim"
)

const oneNode = `cluster {
  node "n" {}
}`

// newHistory returns an hour without gangs on the cluster that a scenario declares.
func newHistory(t *testing.T, scenario string) *History {
	s, err := config.ParseScenario("cluster.hcl", []byte(scenario))
	if err != nil {
		t.Fatal(err)
	}
	s.UseAgentDefaults()
	s.Rules.ConfirmsStarts = true
	h := &History{Start: time.Date(2026, 3, 14, 9, 0, 0, 0, time.UTC)}
	h.Setup = history.Setup{Now: h.Start.Add(time.Hour), Rules: s.Rules, Capacity: s.Capacity.Config, LaneIdle: *s.LaneIdle}
	for _, n := range s.Nodes {
		h.Nodes = append(h.Nodes, history.Node{Spec: n})
	}
	return h
}

// add appends a successful gang of eight GPUs, which starts at once.
func (h *History) add(at, work time.Duration) *history.Gang {
	g := &history.Gang{
		ID: gang.ID(fmt.Sprint("gang-", len(h.Gangs))), Arrived: h.Start.Add(at).UnixMilli(), State: gang.Succeeded, Work: work,
		Spec:    &gang.Spec{Template: "wan", Model: "wan", Tenant: "lab", Tier: "production", GPUs: 8, GPUsPerNode: 8},
		Startup: &history.Startup{Cold: true},
	}
	h.Gangs = append(h.Gangs, g)
	return g
}

func (h *History) replay(t *testing.T, s *config.Scenario) ([]sim.Life, Figures) {
	var summary *sim.Summary
	options := sim.Options{Until: h.Length(), Estimator: h.NewEstimator(), Brief: true}
	lives, err := sim.Run(s, scheduler.New(s.EngineRulesUnder(scheduler.Policy{})), options, func(r sim.Record) error {
		summary, _ = r.Fact.(*sim.Summary)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return lives, h.Replayed(s, lives, summary)
}

func TestScenario_ReplaysEachKindOfGang(t *testing.T) {
	const minute = time.Minute
	// The second gang arrives after a minute, and waits until the first one is done.
	for name, c := range map[string]struct {
		change func(first *history.Gang)
		wait   time.Duration
	}{
		"succeeded":              {func(*history.Gang) {}, 9 * minute},
		"failed":                 {func(g *history.Gang) { g.State = gang.Failed }, 9 * minute},
		"cancelled while it ran": {func(g *history.Gang) { g.State = gang.Cancelled }, 9 * minute},
		"with a slow start":      {func(g *history.Gang) { g.Startup.Took = 2 * minute }, 11 * minute},
		"running at the start": {func(g *history.Gang) {
			g.Arrived -= time.Hour.Milliseconds()
			g.RunningAtStart = true
			g.Done = 6 * minute
			g.Startup.Took = 2 * minute
		}, 3 * minute},
		"unfinished": {func(g *history.Gang) {
			g.State = gang.Running
			g.Partial = true
			g.Spec.Estimate = 30 * minute
		}, 29 * minute},
		"cancelled in the queue": {func(g *history.Gang) {
			g.State = gang.Cancelled
			g.Partial = true
			g.Work = 0
			g.Spec.Estimate = 30 * minute
			g.Ended = g.Arrived + (5 * minute).Milliseconds()
		}, 4 * minute},
	} {
		h := newHistory(t, oneNode)
		c.change(h.add(0, 10*minute))
		h.add(minute, minute)
		if lives, _ := h.replay(t, h.Scenario()); lives[1].Waited != c.wait {
			t.Errorf("behind a gang that was %s, the wait is %s, want %s", name, lives[1].Waited, c.wait)
		}
	}
}

func TestScenario_UsesLearnedLoadTimesUnlessTheyAreChanged(t *testing.T) {
	h := newHistory(t, oneNode)
	g := h.add(0, time.Minute)
	g.Startup = nil
	if unknown := h.ModelsWithoutLoadTime(); len(unknown) != 1 {
		t.Errorf("got the unknown models %q, want wan", unknown)
	}
	g.Load = new(99 * time.Second)
	if _, f := h.replay(t, h.Scenario()); f.Loading != 8*100 || h.ModelsWithoutLoadTime() != nil {
		t.Errorf("loading took %g GPU-s, want 800", f.Loading)
	}
	faster, err := h.Scenario().Amended("change.hcl", []byte(`model "wan" { load = "9s" }`))
	if err != nil {
		t.Fatal(err)
	}
	if _, f := h.replay(t, faster); f.Loading != 8*10 {
		t.Errorf("with a faster load, loading took %g GPU-s, want 80", f.Loading)
	}
}

func TestEstimator_TellsLearnedEstimatesFromGivenOnes(t *testing.T) {
	h := newHistory(t, oneNode)
	for range 3 {
		h.add(0, time.Minute)
	}
	h.add(0, time.Second) // it gets its estimate while it is pending
	h.add(11*time.Minute, time.Second).Spec.Estimate = time.Hour
	h.add(12*time.Minute, time.Second).CustomCommand = true
	lives, _ := h.replay(t, h.Scenario())
	var got []string
	for _, l := range lives[3:] {
		got = append(got, fmt.Sprint(l.Gang.Spec.Estimate, l.Gang.Spec.LearnedEstimate))
	}
	if want := "1m0s true, 1h0m0s false, 0s false"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

func TestScenario_KeepsNodesThatWereInService(t *testing.T) {
	h := newHistory(t, "cluster {\n node \"n\" { count = 3 }\n}")
	h.Nodes[1].Schedulable = false
	h.Nodes[2].Schedulable = false
	h.add(0, time.Minute).Nodes = []string{"n-1"}
	if nodes := h.Scenario().Nodes; len(nodes) != 2 || nodes[1].ID != "n-1" || !nodes[1].Schedulable {
		t.Errorf("got %+v, want n-0 and n-1", nodes)
	}
}

const mixedCluster = `
cluster {
  node "h" {
    count  = 3
    fanout = { leaf = 2 }
  }
  node "a" { gpu = "A100-80GB" }
}
`

const poolCluster = `
pool "cloud" {
  node_class   = "cloud"
  gpu          = "H100-80GB"
  gpus         = 8
  max          = 1
  hourly_price = 20
}
`

func applyChanges(t *testing.T, s *config.Scenario, text string) error {
	changes, err := ParseNodeChanges(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		if _, err := c.Apply(s); err != nil {
			return err
		}
	}
	return nil
}

func TestNodeChange_FillsAndEmptiesTheSmallestDomain(t *testing.T) {
	for text, want := range map[string]map[string]int{
		"+1":         {"h-l0": 2, "h-l1": 2, "(none)": 1},
		"-1":         {"h-l0": 2, "(none)": 1},
		"+2:A100":    {"h-l0": 2, "h-l1": 1, "(none)": 3},
		"+3,-1:A100": {"h-l0": 3, "h-l1": 3},
	} {
		s := newHistory(t, mixedCluster).Scenario()
		if err := applyChanges(t, s, text); err != nil || !maps.Equal(countBy(s.Nodes, domainOf), want) {
			t.Errorf("%s: got %v, %v; want %v", text, countBy(s.Nodes, domainOf), err, want)
		}
	}
	for text, want := range map[string]string{"-2:A100": "the cluster has 1", "+1:B200": "A100-80GB, H100-80GB", "-3,-1": "no node would remain"} {
		if err := applyChanges(t, newHistory(t, mixedCluster).Scenario(), text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestNodeChange_AddedNodesMeetTheSameConstraints(t *testing.T) {
	for text, wantWait := range map[string]time.Duration{"+1:A100": 0, "+1:H100": time.Minute} {
		h := newHistory(t, mixedCluster)
		h.Sets = []cluster.SubsetSpec{{Name: "template/wan", Invert: true, Nodes: []string{"h-0", "h-1", "h-2"}}}
		h.add(0, time.Minute).Within = []string{"template/wan"}
		h.add(0, time.Minute).Within = []string{"template/wan"}
		s := h.Scenario().Clone()
		if err := applyChanges(t, s, text); err != nil {
			t.Fatal(err)
		}
		if _, f := h.replay(t, s); f.Wait.Max != wantWait.Seconds() {
			t.Errorf("%s: the longest wait is %gs, want %s", text, f.Wait.Max, wantWait)
		}
	}
}

func TestNodeChange_RaisesThePoolsMaximum(t *testing.T) {
	h := newHistory(t, poolCluster)
	h.add(0, 10*time.Hour)
	h.add(0, 10*time.Hour)
	for text, wantStarted := range map[string]int{"+1:cloud": 2, "+1": 2, "+1,-1": 1} {
		s := h.Scenario().Clone()
		if err := applyChanges(t, s, text); err != nil {
			t.Fatal(err)
		}
		if lives, _ := h.replay(t, s); lives[0].Attempts+lives[1].Attempts != wantStarted {
			t.Errorf("%s: got %+v, want %d started gangs", text, lives, wantStarted)
		}
	}
}

func TestRead_RefusesAnIncompleteHistory(t *testing.T) {
	for _, text := range []string{"", `{"setup": {"now": "2026-03-14T09:00:00Z"}}` + "\n" + `{"gang": {"id"`} {
		if _, err := Read(strings.NewReader(text), time.Time{}); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

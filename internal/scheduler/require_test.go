package scheduler

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// newDatacenters returns a harness with one node for each ID, in the datacenter of its first letter. All leaves have
// the same name.
func newDatacenters(t *testing.T, ids ...string) *harness {
	h := &harness{t: t, now: time.Unix(1_800_000_000, 0), e: New(Config{
		Levels: []string{gang.LevelDatacenter, "leaf"}, Require: gang.LevelDatacenter,
		Tiers: []Tier{{Name: "urgent", Priority: 2, Preempts: []string{"production"}}, {Name: "production", Priority: 1}},
	})}
	h.join(ids...)
	return h
}

func (h *harness) join(ids ...string) {
	for _, id := range ids {
		h.apply(NodeSet{benchNode(id, id[:1], "l0")})
	}
}

func (h *harness) requireNodes(id gang.ID, want string) {
	h.t.Helper()
	var got []string
	if r := h.e.state.Runs.ByID[id]; r != nil {
		for _, m := range r.Place {
			got = append(got, m.Node)
		}
	}
	if strings.Join(got, " ") != want {
		h.t.Fatalf("%s runs on %q, want %q", id, got, want)
	}
}

func TestDefaultRequire_RefusesAndNamesTheOverride(t *testing.T) {
	h := newDatacenters(t, "a1", "b1")
	_, err := h.e.Check(*benchRequest("g", 2, "").Spec)
	refused, ok := errors.AsType[*gang.RefusedError](err)
	if !ok || refused.Code != gang.Unschedulable || !strings.Contains(refused.Reason, `no datacenter has more than 1; it would fit with topology.require = "none"`) {
		t.Fatalf("got %v, want a refusal that suggests topology.require", err)
	}
	if _, err := h.e.Check(*benchRequest("g", 2, "leaf").Spec); err == nil {
		t.Error("leaves of the same name in two datacenters count as one")
	}
	h.submit(benchRequest("g", 2, gang.RequireNone))
	h.requireNodes("g", "a1 b1")
}

func TestDefaultRequire_AppliesToQueuedGangsWhenADatacenterAppears(t *testing.T) {
	h := newDatacenters(t, "a1")
	g := benchRequest("g", 2, "")
	g.Accepted = true
	h.submit(g)
	h.join("b1")
	h.requireWaitCode("g", client.WaitTopology)
	for _, e := range []*Engine{h.e, restoredEngine(t, h.e, h.e.Rules())} {
		r := e.state.Queue.ByID["g"].Sizes[0].Request
		f := e.state.Shapes.Feasibility
		if why := f.DescribeShortage(r, f.Placer.Diagnose(r)); !strings.Contains(why, `no datacenter has enough usable nodes (it would fit with topology.require = "none")`) {
			t.Errorf("got the reason %q, want one that suggests topology.require", why)
		}
	}
	h.join("b2")
	h.requireNodes("g", "b1 b2")
}

func TestDefaultRequire_Reload(t *testing.T) {
	h := newDatacenters(t, "a1", "a2", "b1")
	h.submit(benchRequest("small", 1, "leaf"))
	h.requireNodes("small", "b1")
	wide := benchRequest("wide", 3, "")
	wide.Accepted = true
	h.submit(wide)
	h.apply(Release{Seat: Seat{ID: "small", Attempt: 1}})
	h.requireWaitCode("wide", client.WaitTopology)
	h.reconfigure(func(c *Config) { c.Require = gang.RequireNone })
	h.requireNodes("wide", "a1 a2 b1")
}

func TestDefaultRequire_ElasticGangDoesNotGrowIntoANewDatacenter(t *testing.T) {
	h := newDatacenters(t, "a1")
	g := benchRequest("g", 2, "")
	g.Spec.Estimate = time.Hour
	g.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute}
	g.Spec.Elastic = []gang.Size{{GPUs: 8, Run: 2 * time.Hour}, {GPUs: 16, Run: time.Hour}}
	g.Accepted = true
	h.submit(g)
	h.requireNodes("g", "a1")
	h.join("b1")
	if stop := h.e.state.Runs.ByID["g"].Stop; stop != nil {
		t.Fatalf("stopped to grow across datacenters: %+v", stop)
	}
	h.join("a2")
	if stop := h.e.state.Runs.ByID["g"].Stop; stop == nil || stop.To != 16 {
		t.Errorf("want growth within the datacenter, got %+v", stop)
	}
}

func TestDefaultRequire_AdoptsAGangThatSpansDatacenters(t *testing.T) {
	h := newDatacenters(t, "a1", "a2", "b1")
	gpus := []int{0, 1, 2, 3, 4, 5, 6, 7}
	h.apply(Adopt{Gang: benchRequest("old", 2, ""), Began: h.now, Ready: h.now, Held: []int{0, 1},
		Placement: gang.Placement{{Node: "a1", GPUs: gpus}, {Node: "b1", GPUs: gpus}}})
	h.e = restoredEngine(t, h.e, h.e.Rules())
	h.apply(Tick{})
	h.requireNodes("old", "a1 b1")
	if h.e.state.Runs.ByID["old"].Stop != nil {
		t.Fatal("the adopted gang was stopped")
	}
	urgent := benchRequest("urgent", 2, "")
	urgent.Spec.Tier = "urgent"
	h.submit(urgent)
	h.apply(Together{Release{Seat: Seat{ID: "old", Attempt: 1, Member: 0}}, Release{Seat: Seat{ID: "old", Attempt: 1, Member: 1}}})
	h.requireNodes("urgent", "a1 a2")
}

func TestDefaultRequire_OneDatacenterRestrictsNothing(t *testing.T) {
	h := newDatacenters(t, "a1", "a2")
	withoutGPUs := benchNode("b1", "b", "l0")
	withoutGPUs.GPUs = nil
	h.apply(NodeSet{withoutGPUs})
	h.submit(benchRequest("g", 2, ""))
	if level := h.e.state.Runs.ByID["g"].Size.Require; level != -1 {
		t.Errorf("the required level is %d, want -1 (none)", level)
	}
}

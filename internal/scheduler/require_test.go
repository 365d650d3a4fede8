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
	b := &harness{t: t, now: time.Unix(1_800_000_000, 0), e: New(Config{
		Levels: []string{gang.LevelDatacenter, "leaf"}, Require: gang.LevelDatacenter,
		Tiers: []Tier{{Name: "urgent", Priority: 2, Preempts: []string{"production"}}, {Name: "production", Priority: 1}},
	})}
	b.join(ids...)
	return b
}

func (b *harness) join(ids ...string) {
	for _, id := range ids {
		b.apply(NodeSet{benchNode(id, id[:1], "l0")})
	}
}

func (b *harness) wantNodes(id gang.ID, want string) {
	b.t.Helper()
	var got []string
	if r := b.e.state.Runs.ByID[id]; r != nil {
		for _, m := range r.Place {
			got = append(got, m.Node)
		}
	}
	if strings.Join(got, " ") != want {
		b.t.Fatalf("%s runs on %q, want %q", id, got, want)
	}
}

func TestDefaultRequire_RefusesAndNamesTheOverride(t *testing.T) {
	b := newDatacenters(t, "a1", "b1")
	_, err := b.e.Check(*benchRequest("g", 2, "").Spec)
	refused, ok := errors.AsType[*gang.RefusedError](err)
	if !ok || refused.Code != gang.Unschedulable || !strings.Contains(refused.Reason, `no datacenter has more than 1; it would fit with topology.require = "none"`) {
		t.Fatalf("got %v", err)
	}
	if _, err := b.e.Check(*benchRequest("g", 2, "leaf").Spec); err == nil {
		t.Error("leaves of the same name in two datacenters count as one")
	}
	b.submit(benchRequest("g", 2, gang.RequireNone))
	b.wantNodes("g", "a1 b1")
}

func TestDefaultRequire_AppliesToQueuedGangsWhenADatacenterAppears(t *testing.T) {
	b := newDatacenters(t, "a1")
	g := benchRequest("g", 2, "")
	g.Accepted = true
	b.submit(g)
	b.join("b1")
	b.wantCode("g", client.WaitTopology)
	for _, e := range []*Engine{b.e, restored(t, b.e, b.e.Rules())} {
		r := e.state.Queue.ByID["g"].Sizes[0].Request
		f := e.state.Shapes.Feasibility
		if why := f.DescribeShortage(r, f.Placer.Diagnose(r)); !strings.Contains(why, `no datacenter has enough usable nodes (it would fit with topology.require = "none")`) {
			t.Errorf("got %q", why)
		}
	}
	b.join("b2")
	b.wantNodes("g", "b1 b2")
}

func TestDefaultRequire_Reload(t *testing.T) {
	b := newDatacenters(t, "a1", "a2", "b1")
	b.submit(benchRequest("small", 1, "leaf"))
	b.wantNodes("small", "b1")
	wide := benchRequest("wide", 3, "")
	wide.Accepted = true
	b.submit(wide)
	b.apply(Release{Seat: Seat{ID: "small", Attempt: 1}})
	b.wantCode("wide", client.WaitTopology)
	b.reconfigure(func(c *Config) { c.Require = gang.RequireNone })
	b.wantNodes("wide", "a1 a2 b1")
}

func TestDefaultRequire_ElasticGangDoesNotGrowIntoANewDatacenter(t *testing.T) {
	b := newDatacenters(t, "a1")
	g := benchRequest("g", 2, "")
	g.Spec.Estimate = time.Hour
	g.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute}
	g.Spec.Elastic = []gang.Size{{GPUs: 8, Run: 2 * time.Hour}, {GPUs: 16, Run: time.Hour}}
	g.Accepted = true
	b.submit(g)
	b.wantNodes("g", "a1")
	b.join("b1")
	if stop := b.e.state.Runs.ByID["g"].Stop; stop != nil {
		t.Fatalf("stopped to grow across datacenters: %+v", stop)
	}
	b.join("a2")
	if stop := b.e.state.Runs.ByID["g"].Stop; stop == nil || stop.To != 16 {
		t.Errorf("want growth within the datacenter, got %+v", stop)
	}
}

func TestDefaultRequire_AdoptsAGangThatSpansDatacenters(t *testing.T) {
	b := newDatacenters(t, "a1", "a2", "b1")
	gpus := []int{0, 1, 2, 3, 4, 5, 6, 7}
	b.apply(Adopt{Gang: benchRequest("old", 2, ""), Began: b.now, Ready: b.now, Held: []int{0, 1},
		Placement: gang.Placement{{Node: "a1", GPUs: gpus}, {Node: "b1", GPUs: gpus}}})
	b.e = restored(t, b.e, b.e.Rules())
	b.apply(Tick{})
	b.wantNodes("old", "a1 b1")
	if b.e.state.Runs.ByID["old"].Stop != nil {
		t.Fatal("the adopted gang was stopped")
	}
	urgent := benchRequest("urgent", 2, "")
	urgent.Spec.Tier = "urgent"
	b.submit(urgent)
	b.apply(Together{Release{Seat: Seat{ID: "old", Attempt: 1, Member: 0}}, Release{Seat: Seat{ID: "old", Attempt: 1, Member: 1}}})
	b.wantNodes("urgent", "a1 a2")
}

func TestDefaultRequire_OneDatacenterRestrictsNothing(t *testing.T) {
	b := newDatacenters(t, "a1", "a2")
	withoutGPUs := benchNode("b1", "b", "l0")
	withoutGPUs.GPUs = nil
	b.apply(NodeSet{withoutGPUs})
	b.submit(benchRequest("g", 2, ""))
	if level := b.e.state.Runs.ByID["g"].Size.Require; level != -1 {
		t.Errorf("level %d is required", level)
	}
}

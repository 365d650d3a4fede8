package placement

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
)

func TestPlace_PrefersWarmNodesThenTheFullestLeaf(t *testing.T) {
	c := clustertest.New(t, "a", "a", "a", "b", "b")
	c.Node("n1").SetWarm("wan", clustertest.Whole, 0)
	c.Node("n2").SetWarm("wan", clustertest.Whole, 0)
	for _, tc := range []struct {
		model   string
		members int
		first   string
	}{
		{"other", 1, "n3"}, {"other", 2, "n3"}, {"wan", 1, "n1"}, {"wan", 2, "n1"}, {"wan", 3, "n0"},
	} {
		timing := Timing{Now: time.Unix(0, 0), Model: tc.model, Load: time.Minute, Work: time.Minute}
		got := New(c, Options{}).Place(timing, Size{Request{Members: tc.members, PerNode: 8, Require: -1}, 1})
		if got == nil || got.Members[0].Node != tc.first {
			t.Errorf("%+v: placed on %+v", tc, got)
		}
	}
}

func TestFits_WarmLanes(t *testing.T) {
	c := clustertest.New(t, "a", "b", "a", "b", "a")
	for _, id := range []string{"n0", "n1", "n2", "n3"} {
		c.Node(id).SetWarm("wan", clustertest.Whole, 0)
	}
	c.Allocate(c.Node("n3"), 1, gang.Need{})
	pl := New(c, Options{})
	for _, tc := range []struct {
		members, require, segment int
		want                      bool
	}{
		{3, -1, 0, true}, {4, -1, 0, false}, {2, 0, 0, true}, {3, 0, 0, false}, {2, -1, 2, true}, {3, -1, 3, false},
	} {
		r := Request{Members: tc.members, PerNode: 8, GPU: "H100", Require: tc.require, Segment: tc.segment, Warm: "wan"}
		var got bool
		if allocs := testing.AllocsPerRun(1, func() { got = pl.Fits(r, cluster.Free) }); got != tc.want || allocs > 0 {
			t.Errorf("%+v: got %t with %v allocations", tc, got, allocs)
		}
	}
}

func TestPlace_SingleMemberTakesFullestNode(t *testing.T) {
	c := clustertest.New(t, "a", "a", "b", "b", "b")
	c.Allocate(c.Node("n0"), 0x7f, gang.Need{})
	c.Allocate(c.Node("n1"), 0x0f, gang.Need{})
	c.Allocate(c.Node("n4"), 0x3f, gang.Need{})
	for gpus, want := range map[int]string{1: "n0", 2: "n4", 4: "n1", 8: "n2"} {
		got := New(c, Options{}).Place(Timing{}, Size{Request{Members: 1, PerNode: gpus, Require: -1}, 1})
		if got == nil || got.Members[0].Node != want {
			t.Errorf("%d GPUs: placed on %+v, want %s", gpus, got, want)
		}
	}
}

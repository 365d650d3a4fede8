package warmpool

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

func TestPlanner_SizesPoolsByFairShareAndNotBacklog(t *testing.T) {
	c := clustertest.New(t, slices.Repeat([]string{"leaf"}, 18)...)
	for _, n := range c.Nodes() {
		n.SetWarm("old", clustertest.Whole, 0)
	}
	old := cluster.Pool{Model: "old", Width: 8}
	launched := cluster.Pool{Model: "new", Width: 8}
	tenants := fairshare.NewLedger(nil, nil, 0)
	s := NewSample(2, 18*8)
	s.Add(1, tenants.Account("a"), old, 8000)
	s.Add(1, tenants.Account("b"), launched, 80)
	p := NewPlanner(c)
	now := time.Unix(0, 0)
	load := func(string) time.Duration { return time.Minute }
	p.Observe(now, s, load)
	if !p.CanSpareLane(old, 1) || p.Need(old) > 0.01 || p.Need(launched) < 0.99 {
		t.Errorf("18 lanes for a share of 9: spare %t, need %.3f; no lanes: need %.3f", p.CanSpareLane(old, 1), p.Need(old), p.Need(launched))
	}
	for _, n := range c.Nodes()[:3] {
		n.SetWarm("", clustertest.Whole, 0)
	}
	if p.CanSpareLane(old, 1) || !p.CanSpareLane(old, 0) {
		t.Error("15 lanes are a share of 9 with its headroom, and are spare only for a higher tier")
	}
	p.Observe(now.Add(time.Minute), s, load)
	if p.SurplusFor(old) != time.Minute || p.SurplusFor(launched) != 0 {
		t.Errorf("the planner's state is %+v, want a surplus of one minute for the old pool only", p.Snapshot())
	}
	p.Observe(now.Add(time.Hour), NewSample(2, 18*8), load)
	if left := p.Snapshot().Pools; len(left) > 0 {
		t.Errorf("after an idle hour, the planner still has the pools %+v, want none", left)
	}
}

func TestAboveMinimum_CountsAllVersionsOfAModel(t *testing.T) {
	c := clustertest.New(t, "leaf", "leaf", "leaf")
	for i, key := range []string{"wan@aaaa|wan", "wan@bbbb|wan", "wan@bbbb|wan"} {
		c.Nodes()[i].SetWarm(key, clustertest.Whole, 0)
	}
	p := NewPlanner(c)
	p.SetMinimum(map[string]int{"wan": 2})
	if got := p.AboveMinimum(cluster.Pool{Model: "wan@bbbb|wan", Width: 8}); got != 1 {
		t.Errorf("%d of 3 lanes are spare above a minimum of 2, want 1", got)
	}
}

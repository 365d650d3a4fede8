package warmpool

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

func TestPoolsFollowFairShareAndNotBacklog(t *testing.T) {
	c := clustertest.New(t, slices.Repeat([]string{"leaf"}, 18)...)
	for _, n := range c.Nodes() {
		n.Heat("old", clustertest.Whole, 0)
	}
	old, launched := cluster.Pool{Model: "old", Width: 8}, cluster.Pool{Model: "new", Width: 8}
	tenants, s := fairshare.NewLedger(nil, 0), NewSample(2, 18*8)
	s.Add(1, tenants.Account("a"), old, 8000)
	s.Add(1, tenants.Account("b"), launched, 80)
	p, now := NewPlanner(c, map[string]int{"old": 2}), time.Unix(0, 0)
	load := func(string) time.Duration { return time.Minute }
	p.Observe(now, s, load)
	if got := p.Spare(old, 1); got != 18-9-2*3 {
		t.Errorf("%d lanes are spare beyond a share of 9 and its headroom", got)
	}
	if got := p.Spare(old, 0); got != 18-2 {
		t.Errorf("%d lanes are spare for a higher tier, want all but the minimum", got)
	}
	p.Observe(now.Add(time.Minute), s, load)
	if p.Short(old, 1) || p.ShortFor(launched, 1, 9) != time.Minute || p.ShortFor(launched, 1, 10) != 0 {
		t.Errorf("demand %+v", p.Snapshot())
	}
	p.Observe(now.Add(time.Hour), NewSample(2, 18*8), load)
	if left := p.Snapshot().Pools; len(left) > 0 {
		t.Errorf("after an idle hour it remembers %+v", left)
	}
}

func TestMinimumCoversAllVersions(t *testing.T) {
	c := clustertest.New(t, "leaf", "leaf", "leaf")
	for i, key := range []string{"wan@aaaa|wan", "wan@bbbb|wan", "wan@bbbb|wan"} {
		c.Nodes()[i].Heat(key, clustertest.Whole, 0)
	}
	if got := NewPlanner(c, map[string]int{"wan": 2}).Spare(cluster.Pool{Model: "wan@bbbb|wan", Width: 8}, 0); got != 1 {
		t.Errorf("%d of 3 lanes are spare above a minimum of 2", got)
	}
}

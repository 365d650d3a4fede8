package reservation

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// loadTestCalendar resembles the state in the agent's TestLoadWithNomad: 2,000 nodes,
// one of them of another GPU model, and gangs that end at a few distinct times.
// Every idleEvery-th node is idle.
func loadTestCalendar(b *testing.B, idleEvery int) (*Calendar, placement.Request) {
	var leaves []string
	for i := range 2000 {
		leaves = append(leaves, fmt.Sprint("l", i/16))
	}
	c := clustertest.New(b, leaves...)
	other := c.Node("n0").Spec
	other.GPUs = []cluster.GPU{{Model: "H200", Healthy: true}}
	if err := c.Set(other); err != nil {
		b.Fatal(err)
	}
	c.DefineSubset(cluster.SubsetSpec{Name: "ready", Nodes: []string{"n1"}, Invert: true})
	r := placement.Request{PerNode: 8, GPU: "H100", Need: gang.Need{CPUMHz: 100, MemoryMiB: 2048}, Within: c.Subsets([]string{"ready"}), NoSpot: true}
	c.AddNeed(r.Need, r.PerNode)
	cal := calendarOf(c)
	for i, n := range c.Nodes()[1:] {
		if i%idleEvery != 0 {
			c.Allocate(n, clustertest.Whole, r.Need)
			n.SetWarm(fmt.Sprint("model", i%3), clustertest.Whole, 0)
			cal.SetUntil(n, clustertest.Whole, time.Unix(int64(1+i*37%100), 0))
		}
	}
	return cal, r
}

// BenchmarkCalendar measures one scheduling pass that makes 16 reservations.
func BenchmarkCalendar(b *testing.B) {
	timing := placement.Timing{Model: "model0", Load: 5 * time.Second, Work: 100 * time.Second}
	for _, tc := range []struct {
		name                                 string
		idleEvery, members, require, segment int
	}{
		{"half-idle", 2, 1, -1, 0},
		{"full", 2000, 1, -1, 0},
		{"wide", 2000, 16, -1, 0},
		{"leaf", 2000, 4, 0, 0},
		{"segments", 2000, 8, -1, 2},
	} {
		cal, r := loadTestCalendar(b, tc.idleEvery)
		r.Members = tc.members
		r.Require = tc.require
		r.Segment = tc.segment
		sizes := []placement.Size{{Request: r, Slower: 1}}
		run := func(name string, find func() *Reservation) {
			b.Run(name+"/"+tc.name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					cal.Reset(time.Unix(0, 0))
					for range 16 {
						cal.Add(find())
					}
				}
			})
		}
		run("Earliest", func() *Reservation { return cal.Earliest(Access{}, timing, sizes, nil) })
		run("EarliestWarm", func() *Reservation { return cal.EarliestWarm(Access{}, timing, sizes) })
	}
}

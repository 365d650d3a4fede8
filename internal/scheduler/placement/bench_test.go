package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
)

// BenchmarkPlacer measures requests on 2,000 nodes, of which half or 5 % are free.
// One node in seven has the model loaded.
func BenchmarkPlacer(b *testing.B) {
	var leaves []string
	for i := range 2000 {
		leaves = append(leaves, fmt.Sprint("l", i/16))
	}
	timing := Timing{Model: "wan", Load: time.Minute, Work: time.Minute}
	cold := Timing{Model: "other", Load: time.Minute, Work: time.Minute}
	for _, freePercent := range []int{50, 5} {
		c := clustertest.New(b, leaves...)
		for i, n := range c.Nodes() {
			if i%7 == 0 {
				n.SetWarm("wan", clustertest.Whole, 0)
			}
			if i*37%100 >= freePercent {
				c.Allocate(n, clustertest.Whole, gang.Need{})
			}
		}
		pl := New(c, Options{})
		size := func(members, require int, warm string) Size {
			return Size{Request{Members: members, PerNode: 8, Require: require, Warm: warm}, 1}
		}
		for _, tc := range []struct {
			name string
			run  func()
		}{
			{"Place/single-cold", func() { pl.Place(cold, size(1, -1, "")) }},
			{"Place/single-warm", func() { pl.Place(timing, size(1, -1, "wan")) }},
			{"Place/wide-cold", func() { pl.Place(cold, size(16, -1, "")) }},
			{"Place/wide-warm", func() { pl.Place(timing, size(4, -1, "wan")) }},
			{"Place/single-small", func() { pl.Place(timing, Size{Request{Members: 1, PerNode: 2, Require: -1}, 1}) }},
			{"Place/wide-small", func() { pl.Place(cold, Size{Request{Members: 4, PerNode: 4, Require: -1}, 1}) }},
			{"Fits/warm", func() { pl.Fits(size(2, -1, "wan").Request, cluster.Free) }},
			{"Fits/leaf", func() { pl.Fits(size(4, 0, "").Request, cluster.Free) }},
			{"Fits/warm-leaf", func() { pl.Fits(size(4, 0, "wan").Request, cluster.Free) }},
			{"WaitCode/leaf", func() {
				c.Allocate(c.Nodes()[0], 0, gang.Need{}) // the cluster changes between decisions
				pl.WaitCode(size(16, 0, "").Request)
			}},
		} {
			b.Run(fmt.Sprint(tc.name, "/", freePercent), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					tc.run()
				}
			})
		}
	}
}

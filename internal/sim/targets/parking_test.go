package targets

import (
	"fmt"
	"testing"
)

func TestPeakHour_WithParking(t *testing.T) {
	for _, c := range []struct {
		nodes, seeds       int
		goodput, firstStep float64
	}{
		// These seeds give a goodput of 0.72 with parking, and 0.64 without.
		{nodes: 10, seeds: 20, goodput: 0.70, firstStep: 6},
		{nodes: 50, seeds: 2, goodput: 0.87, firstStep: 3},
	} {
		t.Run(fmt.Sprint("nodes=", c.nodes), func(t *testing.T) {
			var goodput, firstStep float64
			for seed := 1; seed <= c.seeds; seed++ {
				w := peakHour(c.nodes, seed)
				w.parkedModels = 3
				w.wakeSeconds = 3
				r := w.simulate(t)
				goodput += r.Goodput / float64(c.seeds)
				firstStep += r.tier(interactive).FirstStep.Mean / float64(c.seeds)
			}
			checkAtLeast(t, "goodput", goodput, c.goodput)
			checkAtMost(t, "mean first step of drafts, s", firstStep, c.firstStep)
		})
	}
}

package targets

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// peakHour returns an hour with 25 submissions per node, which is about 120 % of capacity. They come from 50 tenants
// and use six models. The tests call its interactive gangs drafts.
func peakHour(nodes, seed int) workload {
	w := workload{nodes: nodes, loadSeconds: map[string]int{"m0": 40, "m1": 60, "m2": 20, "m3": 40, "m4": 90, "m5": 30}, until: time.Hour}
	tenants := make([]float64, 50)
	for i := range tenants {
		tenants[i] = 1 / float64(i+1)
	}
	rng := newRandom(seed)
	gap := 3600 / float64(25*nodes)
	for at := gap * rng.ExpFloat64(); at < 3600; at += gap * rng.ExpFloat64() {
		j := peakJob(rng)
		j.at = at
		j.tenant = numbered("t", rng.weighted(tenants...))
		j.model = numbered("m", rng.weighted(40, 25, 15, 10, 6, 4))
		w.jobs = append(w.jobs, j)
	}
	return w
}

func peakJob(rng random) job {
	var j job
	switch rng.weighted(77, 22, 1) {
	case 0:
		j = job{tier: interactive, gpus: 8, runSeconds: scale(1, rng.uniform(30, 50))}
	case 1:
		mean := []size{{8, 180}, {16, 240}, {32, 400}, {64, 600}}[rng.weighted(70, 20, 7, 3)]
		j = job{tier: production, gpus: mean.gpus, runSeconds: scale(mean.runSeconds, rng.uniform(0.5, 1.5))}
	default:
		j = job{tier: background, gpus: 16 << rng.IntN(3), runSeconds: scale(1, rng.uniform(400, 1200))}
	}
	if j.tier == production && j.gpus <= 16 && rng.Float64() < 0.3 {
		for _, gpus := range []int{4, 8, 16} {
			j.elastic = append(j.elastic, size{gpus, scale(j.runSeconds, math.Pow(float64(j.gpus)/float64(gpus), 0.85))})
		}
	}
	j.estimate = scale(j.runSeconds, rng.uniform(0.9, 1.2))
	return j
}

func scale(seconds int, factor float64) int { return int(math.Round(float64(seconds) * factor)) }

func TestPeakHour_GoodputAndFirstStep(t *testing.T) {
	// gangd trace replaces a missing estimate by the true run time, so estimates are changed in the Spec.
	estimates := map[string]func(*gang.Spec){
		"given":   nil,
		"tripled": func(s *gang.Spec) { s.Estimate *= 3 },
		"absent":  func(s *gang.Spec) { s.Estimate = 0 },
	}
	for _, c := range []struct {
		nodes, seeds int
		estimates    string
		// goodput is a lower limit. firstStep is an upper limit on the mean time to first step of interactive gangs,
		// in seconds.
		goodput, firstStep float64
	}{
		{nodes: 10, seeds: 20, estimates: "given", goodput: 0.60, firstStep: 18},
		{nodes: 50, seeds: 5, estimates: "given", goodput: 0.81, firstStep: 5},
		{nodes: 50, seeds: 5, estimates: "tripled", goodput: 0.78, firstStep: 7},
		{nodes: 50, seeds: 5, estimates: "absent", goodput: 0.78, firstStep: math.Inf(1)},
		// The mean goodput over many seeds is 0.90, and single seeds differ from it by 0.01.
		{nodes: 200, seeds: 8, estimates: "given", goodput: 0.89, firstStep: 2},
	} {
		t.Run(fmt.Sprintf("nodes=%d,estimates=%s", c.nodes, c.estimates), func(t *testing.T) {
			var goodput, firstStep float64
			for seed := 1; seed <= c.seeds; seed++ {
				w := peakHour(c.nodes, seed)
				w.edit = estimates[c.estimates]
				r := w.simulate(t)
				goodput += r.Goodput / float64(c.seeds)
				firstStep += r.tier(interactive).FirstStep.Mean / float64(c.seeds)
			}
			checkAtLeast(t, "goodput", goodput, c.goodput)
			checkAtMost(t, "mean first step of drafts, s", firstStep, c.firstStep)
		})
	}
}

package sim

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// Gangs that understate their run time repeatedly backfill past wider gangs. They must not delay any gang for long,
// even if each comes from a new tenant. Under the arrival policy, a gang is first once all earlier gangs have ended.
// It becomes late when its start has been postponed by its own estimate, and then starts when the gangs on its GPUs
// end.
//
// The limit allows another one and a half runs for gangs that started before it held a reservation, because their
// estimates grow by half after an overrun.
func TestBackfill_FalseEstimatesCauseBoundedDelay(t *testing.T) {
	soak.Check(t, 200_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 6).Draw(t, "nodes"), longestRun)
		w.scenario.Rules.Policy.Arrival = true
		kinds := w.drawKinds("a", "production", w.gpus(), false, 1, 2, 4, 8)
		for range rapid.IntRange(1, 2).Draw(t, "wide kinds") {
			kinds = append(kinds, w.drawKinds("a", "production", w.gpus(), false, 8, 16, w.gpus())...)
		}
		w.addStream(kinds, rapid.SampledFrom([]float64{0.5, 0.9, 1.2}).Draw(t, "load"))
		w.understateEstimates(rapid.Bool().Draw(t, "new names"))
		recorder := &spanRecorder{spans: make(map[gang.ID]span)}
		events := w.simulate(recorder.observe)
		var earlierEnd time.Duration // the latest end of all earlier gangs
		for _, g := range w.scenario.Gangs {
			s := recorder.spans[g.ID]
			limit := max(earlierEnd, g.At) + 5*longestRun/2 + g.Spec.Estimate + 2*time.Second
			if limit < w.end && !s.started || s.start > limit {
				t.Fatalf("gang %s (%d GPUs, estimate %s) waited too long: it arrived at %s, and all earlier gangs ended by %s; started = %t, at %s", g.ID, g.Spec.GPUs, g.Spec.Estimate, g.At, earlierEnd, s.started, s.start)
			}
			if !s.ended {
				break // without this end, it is unknown when the later gangs reached the head of the queue
			}
			earlierEnd = max(earlierEnd, s.end)
		}
		return events
	})
}

// understateEstimates sets each gang's estimate to a varying fraction of its run time. If newTenants is set, each
// gang gets its own tenant.
func (w *workload) understateEstimates(newTenants bool) {
	parts := rapid.SliceOfN(rapid.Float64Range(0.01, 1), 1, 7).Draw(w.T, "of the truth")
	for i := range w.scenario.Gangs {
		g := &w.scenario.Gangs[i]
		spec := *g.Spec
		spec.Estimate = max(time.Second, time.Duration(parts[i%len(parts)]*float64(g.Duration)))
		if newTenants {
			spec.Tenant = string(g.ID)
			w.addTenant(scheduler.Tenant{Name: spec.Tenant, Weight: 1}) // configure the tenant, because there may be only 1,000 unconfigured ones
		}
		g.Spec = &spec
	}
}

// spanRecorder records when each gang started and ended.
type spanRecorder struct{ spans map[gang.ID]span }

type span struct {
	started, ended bool
	start, end     time.Duration
}

func (recorder *spanRecorder) observe(r Record) error {
	s := recorder.spans[r.Gang]
	switch f := r.Fact.(type) {
	case Rejected:
		return fmt.Errorf("%s is rejected: %s", r.Gang, f.Reason)
	case Started:
		s.started = true
		s.start = r.At
	case Stopped:
		s.ended = true
		s.end = r.At
	default:
		return nil
	}
	recorder.spans[r.Gang] = s
	return nil
}

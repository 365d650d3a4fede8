package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// addModel declares a model with a random load time of at most half the longest run.
func (w *workload) addModel(name string) time.Duration {
	load := time.Duration(rapid.SampledFrom([]int{2, 10, 30}).Draw(w.T, "load time")) * time.Second
	w.scenario.Rules.Models = append(w.scenario.Rules.Models, scheduler.Model{Name: name, Load: load, MinWarm: rapid.IntRange(0, 1).Draw(w.T, "min_warm")})
	return load
}

// The gang at the head of the queue starts within its wait for warm lanes, plus one run including its load. That
// holds however rare its model is, and however many warm gangs are behind it.
func TestWarmLanes_StarveNoGang(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 6).Draw(t, "nodes"), 0)
		w.end = 12 * longestRun
		loads := make(map[string]time.Duration)
		for i, demand := range []float64{1.1, 0.3, 0.05} {
			loads[tenantNames[i]] = w.addModel(tenantNames[i])
			kinds := w.drawKinds("a", "production", w.gpus(), false, 2, 4, 8, 8, 16, w.gpus())
			for _, k := range kinds {
				k.spec.Model = tenantNames[i]
			}
			w.addStream(kinds, demand)
		}
		bounds := make(map[gang.ID]time.Duration)
		for _, g := range w.scenario.Gangs {
			load := loads[g.Spec.Model]
			bounds[g.ID] = 10*load + longestRun + slices.Max(slices.Collect(maps.Values(loads)))
		}
		var pending []gang.ID
		var firstSince time.Duration
		return w.simulate(func(r Record) error {
			if len(pending) > 0 && r.At-firstSince > bounds[pending[0]] {
				return fmt.Errorf("gang %s has been at the head of the queue for %s; the bound is %s", pending[0], r.At-firstSince, bounds[pending[0]])
			}
			at := -1
			switch r.Fact.(type) {
			case Submitted:
				at = len(pending)
				pending = append(pending, r.Gang)
			case Started:
				at = slices.Index(pending, r.Gang)
				pending = slices.Delete(pending, at, at+1)
			}
			if at == 0 {
				firstSince = r.At
			}
			return nil
		})
	})
}

// The bound of TestFairShare_EachTenantGetsItsShare holds when moving GPUs between tenants costs a load.
func TestFairShare_HoldsWithOneModelPerTenant(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 4).Draw(t, "nodes"), longestRun*time.Duration(rapid.IntRange(1, 5).Draw(t, "half-life")))
		w.addCompetingTenants(false)
		for _, tenant := range w.scenario.Rules.Tenants {
			w.addModel(tenant.Name)
		}
		for _, g := range w.scenario.Gangs {
			g.Spec.Model = g.Spec.Tenant
		}
		l := newLedger(w.scenario)
		events := w.simulate(l.observe)
		widest := slices.Max(slices.Collect(maps.Values(w.largest)))
		for i, fair := range l.fairShares() {
			if p := l.tenants[i]; p.held < 0.95*fair-float64(widest)*p.queued {
				t.Fatalf("tenant %s held %.0f GPU-seconds of a share of %.0f, and had gangs pending for %.0f s", p.Name, p.held, fair, p.queued)
			}
		}
		return events
	})
}

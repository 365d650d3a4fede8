package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// tenantNames lists the tenants of generated workloads.
var tenantNames = []string{"a", "b", "c", "d"}

// Over a period of 50 longest runs, each tenant holds at least 0.95 of its weighted max-min share, less one of its
// largest gangs, averaged over the time in which it had pending gangs.
//
// Shares are computed from the GPUs that the tier's tenants held in total at each instant. GPUs that were idle
// because no pending gang fitted or because they were reserved, and GPUs that a higher tier held, count towards no
// share. A tenant's demand is the GPUs of its running and pending gangs, up to its quota.
//
// The tolerance of one gang exists because the scheduler balances current and past usage in whole gangs. One tenant's
// excess gang is another tenant's shortfall, and only past usage corrects that. If the half-life is 0, or more than a
// tenth of the period, the tolerance is therefore the widest gang of any tenant.
//
// The same tolerance applies if gangs are wider than their tenant's share. Tenants then take turns, which requires
// past usage: with a half-life of 0, the first tenant would get every turn. No estimate is shorter than the true run
// time, because such a gang could legitimately backfill past reservations.
func TestFairShare_EachTenantGetsItsShare(t *testing.T) {
	soak.Check(t, 150_000, func(t *rapid.T) int {
		turns := rapid.Bool().Draw(t, "by turns")
		halfLives := []time.Duration{0, longestRun, 2 * longestRun, 5 * longestRun, 20 * longestRun, 60 * longestRun}
		if turns {
			halfLives = halfLives[1:4]
		}
		w := newWorkload(t, rapid.IntRange(1, 4).Draw(t, "nodes"), rapid.SampledFrom(halfLives).Draw(t, "half-life"))
		w.addCompetingTenants(turns)
		if rapid.Bool().Draw(t, "a tier above") {
			w.addStream(w.drawKinds("above", "interactive", 8, false, 1, 2, 4, 8), 0.2)
		}
		l := newLedger(w.scenario)
		events := w.simulate(l.observe)
		widest := slices.Max(slices.Collect(maps.Values(w.largest)))
		for i, fair := range l.fairShares() {
			usage := l.tenants[i]
			tolerance := widest
			if h := w.scenario.Rules.HalfLife; !turns && h > 0 && h <= w.end/10 {
				tolerance = w.largest[usage.Name]
			}
			if least := 0.95*fair - float64(tolerance)*usage.queued; usage.held < least {
				t.Fatalf("tenant %s held %.0f GPU-seconds, which should be at least %.0f: 0.95 of %.0f, less a gang of %d for %.0f s", usage.Name, usage.held, least, fair, tolerance, usage.queued)
			}
		}
		return events
	})
}

// addCompetingTenants adds two to four tenants in one tier. Some request more than their share, some less, and some
// have a quota. Their gangs are wider than their share only if takeTurns is set.
func (w *workload) addCompetingTenants(takeTurns bool) {
	tenants := tenantNames[:rapid.IntRange(2, 4).Draw(w.T, "tenants")]
	weights := make(map[string]float64)
	totalWeight := 0.0
	for _, name := range tenants {
		weights[name] = rapid.SampledFrom([]float64{0.5, 1, 1, 2, 3}).Draw(w.T, "weight")
		totalWeight += weights[name]
	}
	for _, name := range tenants {
		maxGPUs := w.gpus()
		if !takeTurns {
			maxGPUs = max(1, int(float64(maxGPUs)*weights[name]/totalWeight))
		}
		kinds := w.drawKinds(name, "production", maxGPUs, true, 1, 2, 3, 4, 5, 8, 16, w.gpus())
		w.addStream(kinds, rapid.SampledFrom([]float64{0.1, 0.3, 0.6, 1.1, 1.1}).Draw(w.T, "load"))
		limit := 0
		if rapid.IntRange(0, 4).Draw(w.T, "capped") == 0 {
			limit = rapid.IntRange(w.largest[name], w.gpus()).Draw(w.T, "max_gpus")
		}
		w.addTenant(scheduler.Tenant{Name: name, Weight: weights[name], MaxGPUs: limit})
	}
}

// Regardless of higher tiers and of the queue's length, a tenant holds its guarantee and a tier its min_share,
// averaged over the time in which they had pending gangs. The tolerance is one of their largest gangs, plus the time
// for other runs to end, because those are not preempted.
//
// No gang is wider than the guarantee or the min_share that covers it. TestMinShare_WideGangsStartOnCredit covers wider gangs.
func TestFairShare_GuaranteesAndMinSharesAreMet(t *testing.T) {
	soak.Check(t, 150_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 4).Draw(t, "nodes"), longestRun*time.Duration(rapid.IntRange(0, 20).Draw(t, "half-life")))
		minShare := rapid.SampledFrom([]float64{0.125, 0.25, 0.4}).Draw(t, "min_share")
		w.scenario.Rules.Tiers[2].MinShare = minShare // the background tier
		minShareGPUs := minShare * float64(w.gpus())
		guaranteed := rapid.IntRange(1, w.gpus()/2).Draw(t, "guaranteed")
		tier := rapid.SampledFrom([]string{"interactive", "production"}).Draw(t, "tier")
		w.addStream(w.drawKinds("sure", tier, guaranteed, false, 1, 2, 4, 8, 16), 1.1)
		w.addStream(w.drawKinds("low", "background", int(minShareGPUs), false, 1, 2, 4, 8), 1.1)
		w.addStream(w.drawKinds("high", "interactive", w.gpus(), false, 1, 2, 4, 8, 16), 1.1)
		w.addStream(w.drawKinds("mid", "production", w.gpus(), false, 1, 2, 4, 8, 16), rapid.SampledFrom([]float64{0.3, 1.1}).Draw(t, "load"))
		w.addTenant(scheduler.Tenant{Name: "sure", Weight: 1, Guaranteed: guaranteed})
		w.addTenant(scheduler.Tenant{Name: "low", Weight: 1})
		l := newLedger(w.scenario)
		events := w.simulate(l.observe)
		for name, due := range map[string]float64{"sure": float64(guaranteed), "low": minShareGPUs} {
			usage := l.byName[name]
			if want := (due-float64(w.largest[name]))*usage.queued - due*longestRun.Seconds(); usage.held < 0.95*want {
				t.Fatalf("tenant %s held %.0f GPU-seconds, want at least 95 %% of %.0f", name, usage.held, want)
			}
		}
		return events
	})
}

// A gang that is wider than its tier's min_share starts each time that the tier has earned enough credit. That is
// when the accumulated shortfall equals the gang's cost, and the runs of higher tiers, which it does not preempt,
// have ended.
func TestMinShare_WideGangsStartOnCredit(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 4).Draw(t, "nodes"), longestRun)
		minShareGPUs := rapid.SampledFrom([]float64{0.05, 0.1, 0.25}).Draw(t, "min_share") * float64(w.gpus())
		w.scenario.Rules.Tiers[2].MinShare = minShareGPUs / float64(w.gpus())
		wide := w.drawKinds("low", "background", w.gpus(), false, w.gpus(), w.gpus()-8, 8)[0]
		wide.spec.GPUs = max(8, wide.spec.GPUs)
		w.addStream([]gangKind{wide}, 1.1)
		w.addStream(w.drawKinds("high", "interactive", w.gpus(), false, 1, 2, 4, 8, 16), 2)
		w.addTenant(scheduler.Tenant{Name: "low", Weight: 1})
		l := newLedger(w.scenario)
		starts := 0
		from := time.Duration(-1)
		events := w.simulate(func(r Record) error {
			if g := l.gangs[r.Gang]; g != nil && g.Spec == wide.spec {
				switch r.Fact.(type) {
				case Submitted:
					from = max(from, r.At)
				case Started:
					starts++
				}
			}
			return l.observe(r)
		})
		secondsPerStart := wide.work()/minShareGPUs + longestRun.Seconds() + wide.duration.Seconds()
		if want := int(l.byName["low"].queued / secondsPerStart); starts < want {
			t.Fatalf("%d gangs of %d GPUs started in %.0f s, want one every %.0f s, at least %d in all", starts, wide.spec.GPUs, l.byName["low"].queued, secondsPerStart, want)
		}
		return events
	})
}

// If past usage counts, a tenant that arrives after another tenant's flood of gangs does not queue behind it. Its
// first gang starts within the longest run time. It holds its share, less one gang of each tenant, once enough of its
// gangs have had reservations: four at a time, each within the longest run time.
func TestFairShare_NewcomerGetsItsShareDespiteAFlood(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 6).Draw(t, "nodes"), longestRun*time.Duration(rapid.IntRange(1, 60).Draw(t, "half-life")))
		flood := w.drawKinds("flood", "production", w.gpus(), false, 1, 2, 4, 8, 16)
		for n := range 10_000 {
			w.arrive(0, flood[n%len(flood)])
		}
		weight := rapid.SampledFrom([]float64{0.5, 1, 3}).Draw(t, "weight")
		share := float64(w.gpus()) * weight / (1 + weight)
		late := w.drawKinds("late", "production", int(share), false, 1, 2, 4, 8)[0]
		at := time.Duration(rapid.IntRange(0, 5*int(longestRun/time.Second)).Draw(t, "arrival")) * time.Second
		w.addTenant(scheduler.Tenant{Name: "flood", Weight: 1})
		w.addTenant(scheduler.Tenant{Name: "late", Weight: weight})
		gangs := int(share) / late.spec.GPUs
		minGPUs := share - float64(w.largest["flood"]+late.spec.GPUs)
		shareDueAt := at + longestRun*time.Duration((gangs+3)/4)
		w.end = shareDueAt + longestRun
		for done := at; done < w.end; done += late.duration { // enough gangs to fill the whole cluster
			for range w.gpus() / late.spec.GPUs {
				w.arrive(at, late)
			}
		}
		l := newLedger(w.scenario)
		firstStart := time.Duration(-1)
		events := w.simulate(func(r Record) error {
			before := l.byName["late"].running
			over := r.At > shareDueAt && l.at <= shareDueAt
			err := l.observe(r)
			if l.byName["late"].running > 0 && firstStart < 0 {
				firstStart = r.At
			}
			if over && float64(before) < minGPUs {
				return fmt.Errorf("at %s the late tenant holds %d GPUs, want at least %.1f", shareDueAt, before, minGPUs)
			}
			return err
		})
		if firstStart > at+longestRun {
			t.Fatalf("the late tenant arrived at %s and first started at %s, want a start within longestRun", at, firstStart)
		}
		return events
	})
}

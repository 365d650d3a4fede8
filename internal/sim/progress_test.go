package sim

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// Under an endless stream of preemptors, a gang starts only a few times in a row from the same
// checkpoint: protection doubles from 30 s until it covers the longest run.
func TestPreemption_EveryGangMakesNetProgress(t *testing.T) {
	const maxStartsWithoutProgress = 4
	soak.Check(t, 20_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 4).Draw(t, "nodes"), 0)
		w.end = 30 * longestRun
		for i := range w.scenario.Rules.Tiers {
			w.scenario.Rules.Tiers[i].ScaledProtection = true
		}
		model := func(label string) string {
			return rapid.SampledFrom([]string{"", tenantNames[0], tenantNames[1]}).Draw(t, label)
		}
		w.addModel(tenantNames[0])
		w.addModel(tenantNames[1])
		w.addModelStream("interactive", model("model of the preemptors"), rapid.SampledFrom([]float64{0.1, 0.5, 0.9}).Draw(t, "load"), 2, 8)
		for range rapid.IntRange(1, 3).Draw(t, "victims") {
			spec := &gang.Spec{
				Name: "victim", Tenant: "b", Tier: rapid.SampledFrom([]string{"production", "background"}).Draw(t, "tier"), Model: model("model"),
				GPUs: 8 * rapid.IntRange(1, len(w.scenario.Nodes)).Draw(t, "members"), GPUsPerNode: 8, Estimate: longestRun / 2,
				Checkpoint: rapid.SampledFrom([]*gang.Checkpoint{nil, {Cost: time.Second, Restore: 5 * time.Second}, {Every: longestRun / 2, Cost: time.Minute}}).Draw(t, "checkpoint"),
			}
			w.arrive(0, gangKind{spec, longestRun})
		}
		from := make(map[gang.ID]Seconds)
		startsWithoutProgress := make(map[gang.ID]int)
		return w.simulate(func(r Record) error {
			if s, ok := r.Fact.(Started); ok {
				startsWithoutProgress[r.Gang]++
				if s.ResumedFrom > from[r.Gang] {
					from[r.Gang] = s.ResumedFrom
					startsWithoutProgress[r.Gang] = 1
				}
				if startsWithoutProgress[r.Gang] > maxStartsWithoutProgress {
					return fmt.Errorf("gang %s has started %d times from the same progress, %s", r.Gang, startsWithoutProgress[r.Gang], time.Duration(s.ResumedFrom))
				}
			}
			return nil
		})
	})
}

func uncached(rules scheduler.Config) *scheduler.Engine {
	e := scheduler.New(rules)
	e.DisableCache()
	return e
}

func TestCache_SameRecordsInRandomScenarios(t *testing.T) {
	soak.Check(t, 10_000, func(t *rapid.T) int {
		src := drawScenario(t)
		s, err := config.ParseScenario("drawn.hcl", []byte(src))
		if err != nil {
			t.Fatalf("%v\n%s", err, src)
		}
		e := &countingEngine{Engine: scheduler.New(s.Rules)}
		with, _, err := simulate(s, e, Forever)
		if without, _, _ := simulate(s, uncached(s.Rules), Forever); err != nil || with != without {
			t.Fatalf("%v\n%s\nwith the cache:\n%s\nwithout:\n%s", err, src, with, without)
		}
		return e.events
	})
}

func TestCache_SameDecisionsInThePeakHour(t *testing.T) {
	s := peakHour(t, 32)
	var decisions [2][]string
	for i, e := range []*scheduler.Engine{scheduler.New(peakRules(s)), uncached(peakRules(s))} {
		runPeakHour(t, s, &observedEngine{Engine: e, observe: func(_ *scheduler.Engine, made []scheduler.Decision, now time.Time) {
			decisions[i] = append(decisions[i], fmt.Sprintf("%s %+v", now, made))
		}})
	}
	for i, with := range decisions[0] {
		if without := decisions[1][i]; with != without {
			t.Fatalf("with the cache: %s\nwithout: %s", with, without)
		}
	}
}

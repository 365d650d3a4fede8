package trace

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

func gangOfClass(tenant, tier string, gpus int, minutes float64) *config.ScenarioGang {
	return &config.ScenarioGang{
		Spec:     &gang.Spec{Tenant: tenant, Tier: tier, GPUs: gpus},
		Duration: time.Duration(minutes * float64(time.Minute)),
	}
}

func TestClassMedian_UsesTheNarrowestClassWithEnoughSamples(t *testing.T) {
	c := NewClassMedian()
	expect := func(what string, g *config.ScenarioGang, minutes float64) {
		t.Helper()
		if got, _ := c.Estimate(g); got != time.Duration(minutes*float64(time.Minute)) {
			t.Errorf("%s: estimate = %s, want %g minutes", what, got, minutes)
		}
	}
	a := gangOfClass("a", "production", 8, 999)
	expect("no gang has finished", a, 0)
	for i := range 4 {
		c.Finished(gangOfClass("b", "background", 1, float64(1+i)))
	}
	expect("too few gangs have finished", a, 0)
	c.Finished(gangOfClass("b", "background", 1, 100))
	expect("only gangs of another tier have finished", a, 3)
	for range 5 {
		c.Finished(gangOfClass("b", "production", 2, 20))
	}
	expect("samples of the same tier", a, 20)
	for range 5 {
		c.Finished(gangOfClass("b", "production", 8, 30))
	}
	expect("samples of the same tier and size", a, 30)
	for _, minutes := range []float64{50, 10, 40, 70, 60} {
		c.Finished(gangOfClass("a", "production", 8, minutes))
	}
	expect("samples of the same tenant, tier and size", a, 50)
	for range maxSamples {
		c.Finished(gangOfClass("a", "production", 8, 5))
	}
	expect("new samples replace old ones", a, 5)
}

// A history holds the most recent samples in sorted order, for any input.
func TestHistory_KeepsRecentSamplesSorted(t *testing.T) {
	var h history
	var all []time.Duration
	for i := range 3*maxSamples + 7 {
		d := time.Duration(i * 7919 % 31)
		h.add(d)
		all = append(all, d)
		newest := slices.Sorted(slices.Values(all[max(len(all)-maxSamples, 0):]))
		if !slices.Equal(h.sorted, newest) {
			t.Fatalf("after sample %d, sorted = %v, want %v", i, h.sorted, newest)
		}
	}
}

func TestNewEstimator_ParsesNames(t *testing.T) {
	g := gangOfClass("a", "production", 1, 10)
	for name, want := range map[string]time.Duration{"exact": 10 * time.Minute, "factor:0.5": 5 * time.Minute, "factor:3": 30 * time.Minute} {
		e, err := NewEstimator(name)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := e.Estimate(g); got != want {
			t.Errorf("%s: estimate = %s, want %s", name, got, want)
		}
	}
	if e, err := NewEstimator("given"); e != nil || err != nil {
		t.Errorf("NewEstimator(given) = %v, %v; want nil, nil", e, err)
	}
	for _, name := range []string{"", "true", "factor", "factor:", "factor:0", "factor:x", "factor:NaN", "factor:1e9"} {
		if _, err := NewEstimator(name); err == nil {
			t.Errorf("NewEstimator(%q) succeeded, want an error", name)
		}
	}
}

// Only finished gangs count. The true run times of running and future gangs change no estimate.
func TestClassMedian_UsesOnlyFinishedGangs(t *testing.T) {
	jobs := func(unfinishedDuration time.Duration) []Job {
		var out []Job
		for i := range 12 {
			out = append(out, Job{Line: 2 + i, At: time.Duration(i) * time.Minute, GPUs: 1, Duration: time.Minute})
		}
		for i := range 3 {
			out = append(out, Job{Line: 20 + i, At: 6 * time.Minute, GPUs: 2, Duration: unfinishedDuration})
		}
		return out
	}
	estimates := func(unfinishedDuration time.Duration) []time.Duration {
		w := Workload{Jobs: jobs(unfinishedDuration)}
		s, _, err := w.Scenario(parseScenario(t, "cluster {\n node \"n\" {\n count = 2\n }\n}\n"))
		if err != nil {
			t.Fatal(err)
		}
		e, err := NewEstimator("class-median")
		if err != nil {
			t.Fatal(err)
		}
		lives, err := sim.Run(s, scheduler.New(s.Rules), sim.Options{Until: 30 * time.Minute, Estimator: e}, func(sim.Record) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		var out []time.Duration
		for _, l := range lives {
			out = append(out, l.Gang.Spec.Estimate)
		}
		return out
	}
	one := estimates(time.Hour)
	other := estimates(90 * time.Hour)
	if !slices.Equal(one, other) {
		t.Errorf("estimates changed from %v to %v when the unfinished gangs ran longer", one, other)
	}
	if one[0] != 0 || one[11] != time.Minute {
		t.Errorf("the first and last estimates are %s and %s, want none and 1m", one[0], one[11])
	}
}

func TestNewEstimator_None(t *testing.T) {
	e, err := NewEstimator("none")
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := e.Estimate(&config.ScenarioGang{Duration: time.Hour}); got != 0 {
		t.Errorf("got %s, want no estimate", got)
	}
}

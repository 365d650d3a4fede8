package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

// peakMixAt returns gangs of the peak hour's mix whose work is exactly the given share of the cluster.
func peakMixAt(tb testing.TB, nodes int, load float64, length time.Duration, seed uint64) *config.Scenario {
	s := peakHour(tb, nodes)
	s.Gangs = nil
	tenants := make([]float64, 50)
	for i := range tenants {
		tenants[i] = 1 / float64(i+1)
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	var arrivals []time.Duration
	for work := 0.0; work < load*float64(8*nodes)*length.Seconds(); {
		spec, run := peakGang(rng)
		spec.Name = fmt.Sprint("g", len(s.Gangs))
		spec.Tenant = fmt.Sprint("t", weighted(rng, tenants...))
		s.Gangs = append(s.Gangs, config.ScenarioGang{ID: gang.ID(spec.Name), Spec: spec, Duration: run, Line: len(s.Gangs) + 1})
		arrivals = append(arrivals, time.Duration(rng.Int64N(int64(length))))
		work += float64(spec.GPUs) * run.Seconds()
	}
	slices.Sort(arrivals)
	for i := range s.Gangs {
		s.Gangs[i].At = arrivals[i]
	}
	return s
}

// prediction is the wait that was forecast at a gang's submission, and its actual wait.
type prediction struct {
	tier             string
	at               time.Time
	expected, actual time.Duration
}

// forecastingEngine forecasts the queue whenever a sampled gang does not start at submission.
type forecastingEngine struct {
	*scheduler.Engine
	tb          testing.TB
	from, until time.Time
	// One in sampleEvery queued gangs is sampled. maxSteps limits the decisions of each forecast.
	sampleEvery, maxSteps, queued int
	traffic                       forecast.Traffic
	open                          map[gang.ID]*prediction
	predictions                   []*prediction
}

func (e *forecastingEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	decisions, err := e.Engine.Apply(event, now)
	for _, d := range decisions {
		if start, ok := d.(scheduler.Start); ok && e.open[start.ID] != nil {
			e.open[start.ID].actual = now.Sub(e.open[start.ID].at)
			delete(e.open, start.ID)
		}
	}
	events, _ := event.(scheduler.Together)
	for _, ev := range events {
		if submit, ok := ev.(scheduler.Submit); ok && submit.Gang.Attempt == 1 {
			e.traffic.Recent.Add(submit.Gang, now)
			if e.IsPending(submit.Gang.ID) && now.After(e.from) && now.Before(e.until) {
				e.sample(submit.Gang, now)
			}
		}
	}
	return decisions, err
}

func (e *forecastingEngine) sample(g scheduler.Gang, now time.Time) {
	e.queued++
	if e.queued%e.sampleEvery != 0 {
		return
	}
	steps := 0
	state := forecast.State{Rules: e.Rules(), Snapshot: e.Capture().Snapshot(), Now: now}
	result, err := forecast.Queue(state, e.traffic, func() bool { steps++; return steps > e.maxSteps })
	if err != nil {
		e.tb.Fatal(err)
	}
	times, _ := result.Of(g.ID, 1)
	if times.Start.IsZero() {
		e.tb.Fatalf("gang %s has no expected start", g.ID)
	}
	e.open[g.ID] = &prediction{tier: g.Spec.Tier, at: now, expected: times.Start.Sub(now)}
	e.predictions = append(e.predictions, e.open[g.ID])
}

// medianError returns the median error in seconds, and as a multiple of the tolerance: 25 % of the
// actual wait or 10 s, whichever is more.
func medianError(predictions []*prediction) (seconds, tolerances float64) {
	var absolute, relative []float64
	for _, p := range predictions {
		off := (p.expected - p.actual).Abs().Seconds()
		absolute = append(absolute, off)
		relative = append(relative, off/max(10, p.actual.Seconds()/4))
	}
	slices.Sort(absolute)
	slices.Sort(relative)
	return absolute[len(absolute)/2], relative[len(relative)/2]
}

func forecastPeakMix(tb testing.TB, seed uint64, every, steps int) []*prediction {
	s := peakMixAt(tb, 50, 0.95, 90*time.Minute, seed)
	e := &forecastingEngine{
		Engine: scheduler.New(peakRules(s)), tb: tb, from: epoch.Add(10 * time.Minute), until: epoch.Add(time.Hour),
		sampleEvery: every, maxSteps: steps, open: make(map[gang.ID]*prediction),
	}
	if _, err := Run(s, e, Options{Until: Forever, Brief: true}, func(Record) error { return nil }); err != nil {
		tb.Fatal(err)
	}
	return e.predictions
}

// byTier groups predictions by tier, and also lists all of them under "all".
func byTier(predictions []*prediction) map[string][]*prediction {
	out := map[string][]*prediction{"all": predictions}
	for _, p := range predictions {
		out[p.tier] = append(out[p.tier], p)
	}
	return out
}

func TestForecast_MedianErrorAt95PercentLoad(t *testing.T) {
	groups := byTier(forecastPeakMix(t, 1, 3, 200))
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		seconds, tolerances := medianError(groups[name])
		t.Logf("%s: %d gangs, median error %.1f s, %.2f of the tolerance", name, len(groups[name]), seconds, tolerances)
	}
	if _, tolerances := medianError(groups["all"]); tolerances > 1 {
		t.Error("the median error exceeds both 25 % and 10 s")
	}
}

// BenchmarkForecastAccuracy reports the median error by tier over eight seeds. The leader's time
// limit allows about 1,000 decisions at this size.
func BenchmarkForecastAccuracy(b *testing.B) {
	for b.Loop() {
		var all []*prediction
		for seed := range uint64(8) {
			all = append(all, forecastPeakMix(b, seed+1, 3, 1000)...)
		}
		for name, predictions := range byTier(all) {
			seconds, tolerances := medianError(predictions)
			b.ReportMetric(float64(len(predictions)), name+"-gangs")
			b.ReportMetric(seconds, name+"-error-s")
			b.ReportMetric(tolerances, name+"-tolerances")
		}
	}
}

package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// peakHour is the synthetic load that gangd is specified for: 25 submissions per node
// and hour, about 120 % of capacity, from 50 tenants and for six models.
func peakHour(tb testing.TB, nodes int) *config.Scenario { return seededPeakHour(tb, nodes, 1) }

func seededPeakHour(tb testing.TB, nodes int, seed uint64) *config.Scenario {
	src := fmt.Sprintf("cluster {\n levels = [\"spine\", \"leaf\"]\n node \"n\" {\n count = %d\n fanout = { leaf = 16, spine = 8 }\n }\n}\n", nodes)
	for i, load := range []int{40, 60, 20, 40, 90, 30} {
		src += fmt.Sprintf("model \"m%d\" { load = \"%ds\" }\n", i, load)
	}
	s, err := config.ParseScenario("peak.hcl", []byte(src))
	if err != nil {
		tb.Fatal(err)
	}
	tenants := make([]float64, 50)
	for i := range tenants {
		tenants[i] = 1 / float64(i+1)
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	for at := time.Duration(0); at < time.Hour; at += scaled(time.Hour, rng.ExpFloat64()/float64(25*nodes)) {
		spec, run := peakGang(rng)
		spec.Name = fmt.Sprint("g", len(s.Gangs))
		spec.Tenant = fmt.Sprint("t", weighted(rng, tenants...))
		s.Gangs = append(s.Gangs, config.ScenarioGang{ID: gang.ID(spec.Name), Spec: spec, At: at, Duration: run, Line: len(s.Gangs) + 1})
	}
	return s
}

func peakGang(rng *rand.Rand) (*gang.Spec, time.Duration) {
	between := func(low, high float64) float64 { return low + (high-low)*rng.Float64() }
	s := &gang.Spec{
		Tier: "interactive", GPUs: 8, GPUsPerNode: 8, Model: fmt.Sprint("m", weighted(rng, 40, 25, 15, 10, 6, 4)),
		Checkpoint: &gang.Checkpoint{Every: 10 * time.Second, Cost: time.Second, Restore: 2 * time.Second},
	}
	seconds := between(30, 50)
	switch weighted(rng, 77, 22, 1) {
	case 1:
		size := weighted(rng, 70, 20, 7, 3)
		s.Tier = "production"
		s.GPUs = 8 << size
		seconds = []float64{180, 240, 400, 600}[size] * between(0.5, 1.5)
	case 2:
		s.Tier = "background"
		s.GPUs = 16 << rng.IntN(3)
		seconds = between(400, 1200)
	}
	run := time.Duration(seconds) * time.Second
	if s.Tier == "production" && s.GPUs <= 16 && rng.Float64() < 0.3 {
		for _, gpus := range []int{4, 8, 16} {
			s.Elastic = append(s.Elastic, gang.Size{GPUs: gpus, Run: scaled(run, math.Pow(float64(s.GPUs)/float64(gpus), 0.85))})
		}
	}
	s.Estimate = scaled(run, between(0.9, 1.2))
	return s, run
}

// weighted draws an index in proportion to its weight.
func weighted(rng *rand.Rand, weights ...float64) int {
	chosen := 0
	total := 0.0
	for i, w := range weights {
		total += w
		if rng.Float64()*total < w {
			chosen = i
		}
	}
	return chosen
}

// runPeakHour returns the goodput, and the mean delay of interactive gangs in seconds.
func runPeakHour(tb testing.TB, s *config.Scenario, e Engine) (goodput, delay float64) {
	lives, err := Run(s, e, Options{Until: time.Hour, Brief: true}, func(r Record) error {
		if summary, ok := r.Fact.(*Summary); ok {
			goodput = summary.GPUSeconds.Goodput() / float64(summary.GPUSeconds.Capacity)
		}
		return nil
	})
	if err != nil {
		tb.Fatal(err)
	}
	interactive := 0.0
	for _, l := range lives {
		if l.Gang.Spec.Tier == "interactive" {
			delay += max(0, l.Ended-l.Gang.At-l.Gang.Duration).Seconds()
			interactive++
		}
	}
	return goodput, delay / interactive
}

func TestPeakHour_WarmPoolsRaiseGoodput(t *testing.T) {
	s := peakHour(t, 64)
	rules := s.EngineRules()
	goodput, delay := runPeakHour(t, s, scheduler.New(rules))
	if g, d := runPeakHour(t, s, &countingEngine{Engine: scheduler.New(rules)}); g != goodput || d != delay {
		t.Errorf("tracking wait codes changes goodput from %g to %g, and delay from %g to %g", goodput, g, delay, d)
	}
	rules.Policy.NoWarmPools = true
	if g, d := runPeakHour(t, s, scheduler.New(rules)); goodput < g+0.1 || delay > d/5 {
		t.Errorf("goodput %.3f and delay %.1f s; without warm pools %.3f and %.1f s; want 0.1 more goodput and a fifth of the delay", goodput, delay, g, d)
	}
}

// peakRules returns the scenario's rules with the agent's defaults.
func peakRules(s *config.Scenario) scheduler.Config {
	rules := s.EngineRules()
	rules.Opening = time.Second
	return rules
}

// Goodput would be below 87 % if each background gang forced production gangs to evict idle lanes.
func TestPeakHour_LowerTiersDoNotForceLoads(t *testing.T) {
	s := peakHour(t, 200)
	if goodput, delay := runPeakHour(t, s, scheduler.New(peakRules(s))); goodput < 0.875 || delay > 3 {
		t.Errorf("goodput %.3f and delay %.1f s, want at least 0.875 and at most 3 s", goodput, delay)
	}
}

// timedEngine records the CPU time of each decision. Its goroutine must be locked to a thread.
type timedEngine struct {
	*scheduler.Engine
	tb    testing.TB
	times []time.Duration
}

func (e *timedEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	before := e.threadTime()
	decisions, err := e.Engine.Apply(event, now)
	e.times = append(e.times, e.threadTime()-before)
	return decisions, err
}

func (e *timedEngine) threadTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		e.tb.Fatal(err)
	}
	return time.Duration(t.Nano())
}

// BenchmarkPeakHour uses the defaults: lanes take a second to open and park models, and wait codes are tracked.
func BenchmarkPeakHour(b *testing.B) { benchPeakHour(b, true) }

// BenchmarkNoParking is the peak hour with a runner that cannot park.
func BenchmarkNoParking(b *testing.B) { benchPeakHour(b, false) }

// useDefaultParking gives a scenario the lanes that `gangd trace` would.
func useDefaultParking(s *config.Scenario) {
	s.UseAgentDefaults()
	s.UseDefaultParking()
	for _, g := range s.Gangs {
		g.Spec.Template = s.TemplateFor("")
	}
}

// benchPeakHour runs one seed in each iteration, starting at 1, and reports the means.
func benchPeakHour(b *testing.B, parks bool) {
	for _, nodes := range []int{10, 50, 200, 2000} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			e := &timedEngine{tb: b}
			var goodputs []float64
			var goodputSum, delaySum float64
			for b.Loop() {
				s := seededPeakHour(b, nodes, uint64(len(goodputs)+1))
				if parks {
					useDefaultParking(s)
				}
				e.Engine = scheduler.New(peakRules(s))
				goodput, delay := runPeakHour(b, s, e)
				goodputs = append(goodputs, goodput)
				goodputSum += goodput
				delaySum += delay
			}
			b.ReportMetric(100*goodputSum/float64(b.N), "goodput-%")
			b.ReportMetric(100*slices.Min(goodputs), "min-goodput-%")
			b.ReportMetric(100*slices.Max(goodputs), "max-goodput-%")
			b.ReportMetric(delaySum/float64(b.N), "interactive-delay-s")
			slices.Sort(e.times)
			for unit, quantile := range map[string]float64{"p50-cpu-ns": 0.5, "p99-cpu-ns": 0.99, "p999-cpu-ns": 0.999} {
				b.ReportMetric(float64(e.times[int(quantile*float64(len(e.times)))]), unit)
			}
		})
	}
}

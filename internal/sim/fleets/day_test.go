package fleets

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/trace"
)

var (
	daySeed   = flag.Uint64("day.seed", 1, "seed of the synthetic day")
	dayVideos = flag.Int("day.videos", 50_000, "videos in the synthetic day")
	dayExport = flag.String("day.export", "", "directory that receives the day as input for gangd trace")
)

const (
	day = 24 * time.Hour
	// dayRules is the day's cluster file. Its tiers protect a gang for one minute, which is the agent's default.
	dayRules = `
cluster { levels = ["leaf"] }
tier "interactive" {
  target_wait = "10s"
  protected   = "60s"
}
tier "production" {
  target_wait = "10m"
  protected   = "60s"
}
model "m0" { load = "40s" }
model "m1" { load = "60s" }
model "m2" { load = "20s" }
model "m3" { load = "40s" }
model "m4" { load = "90s" }
model "m5" { load = "30s" }
pool "on-demand" {
  gpu          = "H100-80GB"
  max          = 500
  hourly_price = 100
  fanout       = { leaf = 16 }
}
`
	spotPool = `
pool %q {
  gpu          = "H100-80GB"
  max          = 500
  hourly_price = 40
  fanout       = { leaf = 16 }
  spot         = true
  reclaim_mtbf = %q
}
`
)

// bursts holds the start times of the bursts: one while the load rises, one at its peak and one while it falls.
var bursts = []time.Duration{7 * time.Hour, 12*time.Hour + 30*time.Minute, 19 * time.Hour}

// dayArrivals returns sorted arrival times, whose rate at noon is four times that at midnight. Each burst adds
// arrivals for one minute, 15 per second if there are 50,000 videos.
func dayArrivals(rng *rand.Rand, videos int) (times []time.Duration) {
	for _, at := range bursts {
		for range videos * 900 / 50_000 {
			times = append(times, at+time.Duration(rng.Int64N(int64(time.Minute))))
		}
	}
	for len(times) < videos {
		if x := rng.Float64(); 4*rng.Float64() < 2.5-1.5*math.Cos(2*math.Pi*x) {
			times = append(times, time.Duration(x*float64(day)))
		}
	}
	slices.Sort(times)
	return times
}

// dayTrace returns a day's trace as CSV. Its models and interactive run times are those of peakHour in package
// targets. Run times average three minutes.
func dayTrace(seed uint64, videos int) string {
	rng := rand.New(rand.NewPCG(seed, 1))
	between := func(low, high float64) float64 { return low + (high-low)*rng.Float64() }
	var csv strings.Builder
	csv.WriteString("submit_s,gpus,duration_s,estimate,tier,model,tenant\n")
	for _, at := range dayArrivals(rng, videos) {
		tier := "production"
		run := 215 * between(0.5, 1.5)
		if rng.IntN(5) == 0 {
			tier = "interactive"
			run = between(30, 50)
		}
		model, _ := slices.BinarySearch([]float64{40, 65, 80, 90, 96}, between(0, 100))
		fmt.Fprintf(&csv, "%.2f,8,%.0f,%.0f,%s,m%d,t%d\n", at.Seconds(), run, run*between(0.9, 1.2), tier, model, int(math.Pow(51, rng.Float64())))
	}
	return csv.String()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func syntheticDay(tb testing.TB, videos int, cluster string) *Comparison {
	csv := dayTrace(*daySeed, videos)
	cluster += "\nparking { models = 0 }\n" // the planner must also serve runners that cannot park
	if *dayExport != "" {
		for name, text := range map[string]string{"day.csv": csv, "cluster.hcl": cluster} {
			if err := os.WriteFile(filepath.Join(*dayExport, name), []byte(text), 0o644); err != nil {
				tb.Fatal(err)
			}
		}
	}
	w := trace.Workload{
		Jobs:       must(trace.Read("day.csv", strings.NewReader(csv), trace.Options{})).Jobs,
		Checkpoint: &gang.Checkpoint{Every: 10 * time.Second, Cost: time.Second, Restore: 2 * time.Second},
	}
	s, _, err := w.Scenario(must(config.ParseScenario("cluster.hcl", []byte(cluster))))
	if err != nil {
		tb.Fatal(err)
	}
	c := &Comparison{Scenario: s, Until: sim.Forever, Seed: *daySeed}
	first := dayArrivals(rand.New(rand.NewPCG(*daySeed, 1)), videos)[0] // a trace starts at its first job
	for _, at := range bursts {
		c.Exclude = append(c.Exclude, Period{at - first, at - first + 16*time.Minute})
	}
	return c
}

func reportMetrics(b *testing.B, r *Result) {
	b.ReportMetric(r.Cost, "cost")
	b.ReportMetric(float64(r.PeakNodes), "peak-nodes")
	for unit, share := range map[string]float64{"goodput": r.Goodput, "booting": r.Booting, "loading": r.Loading, "redone": r.Redone} {
		b.ReportMetric(100*share, unit+"-%")
	}
	for _, s := range r.Tiers {
		b.ReportMetric(100*s.Met, s.Tier+"-%")
	}
}

// BenchmarkDay simulates the synthetic day on a planned fleet. In both spot cases, a whole pool is reclaimed every
// three hours on average.
func BenchmarkDay(b *testing.B) {
	const share = "autoscaling { max_spot_share = 0.8 }\n"
	for _, c := range []struct{ name, pools string }{
		{"on-demand", ""},
		{"one-spot-pool", fmt.Sprintf(spotPool, "spot", "3h")},
		{"three-spot-pools", fmt.Sprintf(spotPool+spotPool+spotPool, "spot-a", "9h", "spot-b", "9h", "spot-c", "9h") + share},
	} {
		b.Run(c.name, func(b *testing.B) {
			comparison := syntheticDay(b, *dayVideos, dayRules+c.pools)
			for b.Loop() {
				reportMetrics(b, must(comparison.Planned(b.Context())))
			}
		})
	}
}

// BenchmarkBaselines simulates the day about 16 times to find the fleets that give the same service.
func BenchmarkBaselines(b *testing.B) {
	c := syntheticDay(b, *dayVideos, dayRules)
	c.Progress = func(r *Result) {
		b.Logf("%s: cost %.0f, goodput %.3f, targets met %.3f and %.3f", r.Name(), r.Cost, r.Goodput, r.Tiers[0].Met, r.Tiers[1].Met)
	}
	for b.Loop() {
		results := must(c.Run(b.Context()))
		for _, r := range results[:2] {
			b.ReportMetric(r.Cost/results[2].Cost, r.Fleet+"/planned")
		}
	}
}

func TestPlannedFleet_MeetsTargetsAsLoadRises(t *testing.T) {
	c := syntheticDay(t, 20_000, dayRules)
	c.Until = 8 * time.Hour
	c.Exclude = append(c.Exclude, Period{0, 30 * time.Minute})
	r := must(c.Planned(t.Context()))
	if r.Goodput < 0.75 || r.Tiers[0].Met < 0.9 || r.Tiers[1].Met < ServiceLevel || r.Failed > 0 {
		t.Errorf("goodput %.3f, targets met %.3f and %.3f, %d failed; want at least 0.75, 0.9 and 0.95, and no failures", r.Goodput, r.Tiers[0].Met, r.Tiers[1].Met, r.Failed)
	}
}

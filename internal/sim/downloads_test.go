package sim

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const fiftyGBInMiB = 47_684

// downloadRun is the outcome of a scenario with a weights block.
type downloadRun struct {
	started   map[gang.ID]time.Duration
	nodes     map[gang.ID]string
	downloads []DownloadSummary
}

func runDownloads(t *testing.T, src string) downloadRun {
	t.Helper()
	s, err := config.ParseScenario("weights.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	out := downloadRun{started: make(map[gang.ID]time.Duration), nodes: make(map[gang.ID]string)}
	checker := NewChecker(s)
	_, err = Run(s, scheduler.New(s.EngineRules()), Options{Until: Forever}, func(r Record) error {
		switch f := r.Fact.(type) {
		case Started:
			out.started[r.Gang] = r.At
			out.nodes[r.Gang] = f.Members[0].Node
		case *Summary:
			out.downloads = f.Downloads
		}
		return checker.Check(r)
	})
	if err != nil || len(out.started) != len(s.Gangs) {
		t.Fatalf("%d of %d gangs started: %v", len(out.started), len(s.Gangs), err)
	}
	return out
}

// downloadCluster returns a cluster with models a, b and c, which take 25 s to download. A cache holds one of them.
func downloadCluster(nodes, perLeaf int, attributesOfA string) string {
	return fmt.Sprintf(`cluster {
  levels = ["spine", "leaf"]
  node "n" {
    count  = %d
    fanout = { leaf = %d, spine = 8 }
  }
}
weights {
  cache = "60GiB"
  model "a" {
    size = "%[3]dMiB"
    %[4]s
  }
  model "b" { size = "%[3]dMiB" }
  model "c" { size = "%[3]dMiB" }
}
`, nodes, perLeaf, fiftyGBInMiB, attributesOfA)
}

func modelGang(name, model string, gpus, at, duration int, attributes string) string {
	return fmt.Sprintf("gang %q {\n model = %q\n gpus = %d\n at = \"%ds\"\n duration = \"%ds\"\n%s\n}\n", name, model, gpus, at, duration, attributes)
}

func TestDownloads_OtherGangsUseGPUsMeanwhile(t *testing.T) {
	r := runDownloads(t, downloadCluster(1, 1, "")+modelGang("pinned", "a", 8, 0, 10, "")+modelGang("other", "local", 8, 1, 10, ""))
	if r.started["other"] != time.Second || r.started["pinned"] < 25*time.Second || r.started["pinned"] > 35*time.Second {
		t.Errorf("got %+v, want other to start at 1s, and pinned between 25s and 35s", r)
	}
}

func TestDownloads_GangWaitsForCachedNodeOnlyIfFaster(t *testing.T) {
	for firstRuns, wantDownloads := range map[int]int{40: 1, 600: 2} {
		r := runDownloads(t, downloadCluster(8, 4, "")+modelGang("first", "a", 8, 0, firstRuns, "")+modelGang("second", "a", 8, 60, 10, ""))
		if d := r.downloads[0]; d.Downloads != wantDownloads || d.OriginCopies != 1 || r.started["second"] > 105*time.Second {
			t.Errorf("behind a run of %d s: got %+v, want a second download only behind the long run, and a start within 105s", firstRuns, r)
		}
	}
}

func TestDownloads_TargetNodesWhereGangCanRun(t *testing.T) {
	r := runDownloads(t, downloadCluster(8, 4, "")+modelGang("long", "local", 8, 0, 9000, "")+
		modelGang("wide", "a", 32, 1, 10, `topology { require = "leaf" }`))
	if r.downloads[0].Downloads != 4 || r.started["wide"] > time.Minute {
		t.Errorf("got %+v, want 4 downloads, and wide to start within 1m", r)
	}
}

func TestDownloads_PreemptorDownloadsBeforePreempting(t *testing.T) {
	r := runDownloads(t, downloadCluster(4, 4, "")+modelGang("fixed", "local", 24, 0, 900, `tier = "interactive"`)+
		modelGang("victim", "local", 8, 1, 9000, `tier = "production"`)+modelGang("urgent", "a", 8, 5, 10, `tier = "interactive"`))
	if r.downloads[0].Downloads != 1 || r.started["urgent"] < 45*time.Second || r.started["urgent"] > time.Minute {
		t.Errorf("got %+v, want 1 download, and urgent to start between 45s and 1m", r)
	}
}

func TestDownloads_AllGangsStartWithSmallCaches(t *testing.T) {
	for seed := range uint64(10) {
		src := downloadCluster(4, 2, "")
		rng := rand.New(rand.NewPCG(seed, 0))
		for i := range 12 {
			tier := fmt.Sprintf("tier = %q", []string{"interactive", "production", "background"}[rng.IntN(3)])
			src += modelGang(fmt.Sprint("g", i), string(rune('a'+rng.IntN(3))), 4<<rng.IntN(4), rng.IntN(200), 5+rng.IntN(60), tier)
		}
		if first, again := runDownloads(t, src), runDownloads(t, src); !reflect.DeepEqual(first, again) {
			t.Fatalf("seed %d is not deterministic:\n%+v\n%+v", seed, first, again)
		}
	}
}

// Two percent of the nodes fail during the download. The node that reads the origin is among them.
func TestDownloads_50GBReach2000NodesDespiteFailures(t *testing.T) {
	const nodes, failures = 2000, 40
	src := downloadCluster(nodes, 16, `prefetch_at = "0s"`)
	rng := rand.New(rand.NewPCG(1, 1))
	for _, n := range append([]int{-1}, rng.Perm(nodes - 1)[:failures-1]...) {
		src += fmt.Sprintf("event {\n at = \"%dms\"\n kind = \"node_down\"\n node = \"n-%d\"\n}\n", 1000+rng.IntN(45_000), n+1)
	}
	d := runDownloads(t, src).downloads[0]
	t.Logf("simulated: %d nodes in %s, from %.2f origin copies", d.Downloads, time.Duration(d.Completed), d.OriginCopies)
	if d.Downloads < nodes-failures || time.Duration(d.Completed) > 90*time.Second || d.OriginCopies > 3 {
		t.Error("want every surviving node within 90 s, from at most 3 copies")
	}
}

// rollOut replaces the most popular model in the peak hour. The new version gets 10 % of its
// requests from minute 25, and all from minute 35.
func rollOut(s *config.Scenario, prefetchAt *time.Duration) {
	old := s.Rules.Models[0].Name
	next := s.Rules.Models[0]
	next.Name = "next"
	s.Weights = &config.ScenarioWeights{Settings: weights.DefaultSettings(), Hardware: config.DefaultHardware(),
		Models: []config.StoredModel{{Name: next.Name, SizeMiB: fiftyGBInMiB, PrefetchAt: prefetchAt}}}
	s.Rules.Models = append(s.Rules.Models, next)
	for i, g := range s.Gangs {
		if g.Spec.Model == old && (g.At >= 35*time.Minute || g.At >= 25*time.Minute && i%10 == 0) {
			g.Spec.Model = next.Name
		}
	}
}

// BenchmarkRolloutAtPeak uses the settings of BenchmarkPeakHour.
func BenchmarkRolloutAtPeak(b *testing.B) {
	run := func(s *config.Scenario) (goodput, delay float64) {
		rules := s.EngineRules()
		rules.Opening = time.Second
		for i := range rules.Tiers {
			rules.Tiers[i].Protected = time.Minute
		}
		return runPeakHour(b, s, scheduler.New(rules))
	}
	for _, nodes := range []int{200, 2000} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			for b.Loop() {
				base, delay := run(peakHour(b, nodes))
				b.ReportMetric(100*base, "base-goodput-%")
				b.ReportMetric(delay, "base-delay-s")
				for name, at := range map[string]*time.Duration{"prefetched": new(20 * time.Minute), "on-demand": nil} {
					s := peakHour(b, nodes)
					rollOut(s, at)
					goodput, delay := run(s)
					b.ReportMetric(100*(base-goodput), name+"-points-lost")
					b.ReportMetric(delay, name+"-delay-s")
				}
			}
		})
	}
}

func TestDownloads_StreamOfOneModelStarvesNoOther(t *testing.T) {
	for _, gpus := range []int{1, 16} {
		for seconds, limit := range map[int]time.Duration{60: 15 * time.Minute, 240: 26 * time.Minute} {
			stream := fmt.Sprintf("count = %d\nevery = \"%ds\"", 4*2400/seconds, seconds/4)
			r := runDownloads(t, downloadCluster(2, 2, "cached = true")+modelGang("stream", "a", 4, 0, seconds, stream)+modelGang("other", "b", gpus, 300, 10, ""))
			if waited := r.started["other"] - 300*time.Second; waited > limit {
				t.Errorf("%d GPUs waited %s beside gangs of %d s, longer than the limit", gpus, waited, seconds)
			}
		}
	}
}

func TestDownloads_FailedDrainEndsAndDoesNotDelayHigherTiers(t *testing.T) {
	r := runDownloads(t, downloadCluster(1, 1, "cached = true")+modelGang("long", "a", 1, 0, 1000, "")+modelGang("other", "b", 1, 1, 10, "")+
		modelGang("urgent", "a", 1, 650, 10, `tier = "interactive"`)+modelGang("later", "a", 1, 700, 10, ""))
	if r.started["urgent"] > 652*time.Second || r.started["later"] < 750*time.Second || r.started["later"] > 760*time.Second {
		t.Errorf("got %v, want a drain from 600 s to 750 s", r.started)
	}
}

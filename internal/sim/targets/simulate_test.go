package targets

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/trace"
)

const (
	interactive = "interactive"
	production  = "production"
	background  = "background"

	gpusPerNode = 8
)

// job is a row of a trace. Times are in seconds. If estimate is 0, the scheduler gets the true run time.
type job struct {
	at                  float64
	gpus, runSeconds    int
	tenant, tier, model string
	estimate, deadline  int
	elastic             []size
}

type size struct{ gpus, runSeconds int }

// workload is a trace and its cluster.
type workload struct {
	nodes int
	// loadSeconds maps each model to its load time.
	loadSeconds map[string]int
	// parkedModels is the number of models that a lane parks, and wakeSeconds is the time to wake one.
	parkedModels, wakeSeconds int
	jobs                      []job
	// until ends the simulation early, unless it is 0.
	until time.Duration
	// edit, if not nil, changes each gang before the scheduler sees it.
	edit func(*gang.Spec)
}

type result struct {
	report.Report
	summary *sim.Summary
}

func (w workload) clusterFile() string {
	var b strings.Builder
	fmt.Fprintf(&b, `cluster {
  levels = ["spine", "leaf"]
  node "n" {
    count  = %d
    fanout = { leaf = 16, spine = 8 }
  }
}
`, w.nodes)
	for _, name := range slices.Sorted(maps.Keys(w.loadSeconds)) {
		fmt.Fprintf(&b, "model %q {\n load = \"%ds\"\n wake = \"%ds\"\n}\n", name, w.loadSeconds[name], w.wakeSeconds)
	}
	fmt.Fprintf(&b, "parking { models = %d }\n", w.parkedModels)
	return b.String()
}

func (w workload) traceFile() string {
	var b strings.Builder
	b.WriteString("submit_s,gpus,duration_s,tenant,tier,model,estimate,deadline,elastic\n")
	for _, j := range slices.SortedStableFunc(slices.Values(w.jobs), func(a, b job) int { return cmp.Compare(a.at, b.at) }) {
		var sizes []string
		for _, s := range j.elastic {
			sizes = append(sizes, fmt.Sprintf("%d:%d", s.gpus, s.runSeconds))
		}
		fmt.Fprintf(&b, "%.3f,%d,%d,%s,%s,%s,%d,%d,%s\n",
			j.at, j.gpus, j.runSeconds, j.tenant, j.tier, j.model, j.estimate, j.deadline, strings.Join(sizes, ";"))
	}
	return b.String()
}

func (w workload) scenario(t *testing.T) *config.Scenario {
	t.Helper()
	cluster, err := config.ParseScenario("cluster.hcl", []byte(w.clusterFile()))
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := trace.Read("trace.csv", strings.NewReader(w.traceFile()), trace.Options{})
	if err != nil || len(parsed.Jobs) != len(w.jobs) {
		t.Fatalf("read %d of %d jobs: %v", len(parsed.Jobs), len(w.jobs), err)
	}
	checkpoint := &gang.Checkpoint{Every: 10 * time.Second, Cost: time.Second, Restore: 2 * time.Second}
	s, _, err := (&trace.Workload{Jobs: parsed.Jobs, Checkpoint: checkpoint}).Scenario(cluster)
	if err != nil {
		t.Fatal(err)
	}
	if w.edit != nil {
		for _, g := range s.Gangs {
			w.edit(g.Spec)
		}
	}
	return s
}

// simulate runs the workload as this command does: gangd trace -checkpoint-every 10s -checkpoint-cost 1s
// -checkpoint-restore 2s.
func (w workload) simulate(t *testing.T) result {
	t.Helper()
	s := w.scenario(t)
	var summary *sim.Summary
	engine := scheduler.New(s.EngineRulesUnder(scheduler.Policy{}))
	lives, err := sim.Run(s, engine, sim.Options{Until: cmp.Or(w.until, sim.Forever), Brief: true}, func(r sim.Record) error {
		summary, _ = r.Fact.(*sim.Summary) // the summary is the last record
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	r := report.New(report.DefaultPolicy, s, lives, summary, 0)
	if r.All.Rejected > 0 || r.All.Failed > 0 || w.until == 0 && r.All.Unfinished > 0 {
		t.Fatalf("%d gangs were rejected, %d failed and %d did not finish", r.All.Rejected, r.All.Failed, r.All.Unfinished)
	}
	return result{r, summary}
}

func (r result) tier(name string) report.Row {
	return r.ByTier[slices.IndexFunc(r.ByTier, func(row report.Row) bool { return row.Class == name })]
}

func checkAtLeast(t *testing.T, name string, got, want float64) {
	t.Helper()
	checkTarget(t, got >= want, "%s: %.3f, want at least %g", name, got, want)
}

func checkAtMost(t *testing.T, name string, got, want float64) {
	t.Helper()
	checkTarget(t, got <= want, "%s: %.3f, want at most %g", name, got, want)
}

// checkTarget logs a measurement, and fails the test if it misses its target.
func checkTarget(t *testing.T, met bool, format string, args ...any) {
	t.Helper()
	if met {
		t.Logf(format, args...)
	} else {
		t.Errorf("target missed: "+format, args...)
	}
}

type random struct{ *rand.Rand }

func newRandom(seed int) random { return random{rand.New(rand.NewPCG(uint64(seed), 0))} }

func (r random) uniform(low, high float64) float64 { return low + (high-low)*r.Float64() }

// between returns a random number from low to high, inclusive.
func (r random) between(low, high int) int { return low + r.IntN(high-low+1) }

// weighted draws an index in proportion to its weight.
func (r random) weighted(weights ...float64) int {
	total := 0.0
	for _, w := range weights {
		total += w
	}
	remaining := r.Float64() * total
	for i, w := range weights {
		remaining -= w
		if remaining < 0 {
			return i
		}
	}
	return len(weights) - 1
}

func numbered(prefix string, i int) string { return fmt.Sprint(prefix, i) }

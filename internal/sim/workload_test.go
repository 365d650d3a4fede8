package sim

import (
	"fmt"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// longestRun is the longest run time of a workload's gangs.
const longestRun = time.Minute

// workload builds a long random scenario, with two 8-GPU nodes per leaf and tenants that request more GPUs than there are.
type workload struct {
	*rapid.T
	scenario *config.Scenario
	end      time.Duration // the end of the simulation
	// largest is the size of each tenant's largest gang, in GPUs.
	largest map[string]int
}

// gangKind is a template for a tenant's gangs.
type gangKind struct {
	spec     *gang.Spec
	duration time.Duration
}

// work returns the GPU-seconds of one gang.
func (k gangKind) work() float64 { return float64(k.spec.GPUs) * k.duration.Seconds() }

func newWorkload(t *rapid.T, nodes int, halfLife time.Duration) *workload {
	w := &workload{T: t, end: 50 * longestRun, largest: make(map[string]int)}
	w.scenario = &config.Scenario{Rules: scheduler.Config{Levels: []string{"leaf"}, Tiers: config.BuiltInTiers(), HalfLife: halfLife}}
	for i := range nodes {
		id := fmt.Sprint("n-", i)
		spec := cluster.Spec{ID: id, Name: id, Schedulable: true, Domains: []string{fmt.Sprint("l-", i/2)}}
		for g := range 8 {
			spec.GPUs = append(spec.GPUs, cluster.GPU{UUID: fmt.Sprint(id, "/", g), Index: g, Model: "H100-80GB", MemoryMiB: 80 << 10, Healthy: true})
		}
		w.scenario.Nodes = append(w.scenario.Nodes, spec)
	}
	return w
}

func (w *workload) gpus() int { return 8 * len(w.scenario.Nodes) }

// addTenant adds a tenant to the configuration.
func (w *workload) addTenant(t scheduler.Tenant) {
	w.scenario.Rules.Tenants = append(w.scenario.Rules.Tenants, t)
}

// arrive adds a gang, and returns its ID.
func (w *workload) arrive(at time.Duration, k gangKind) gang.ID {
	id := gang.ID(fmt.Sprintf("%s-%d", k.spec.Name, len(w.scenario.Gangs)))
	w.scenario.Gangs = append(w.scenario.Gangs, config.ScenarioGang{ID: id, Spec: k.spec, At: at, Duration: k.duration, Line: len(w.scenario.Gangs) + 1})
	w.largest[k.spec.Tenant] = max(w.largest[k.spec.Tenant], k.spec.GPUs)
	return id
}

// drawKinds draws up to three kinds of gangs with the given sizes, capped at maxGPUs. Each runs for between a quarter
// of longestRun and all of it. If overestimate is set, one kind in three has an estimate that is too long.
func (w *workload) drawKinds(tenant, tier string, maxGPUs int, overestimate bool, sizes ...int) []gangKind {
	var out []gangKind
	for i := range rapid.IntRange(1, 3).Draw(w.T, "kinds") {
		gpus := min(rapid.SampledFrom(sizes).Draw(w.T, "gpus"), maxGPUs)
		if gpus > 8 {
			gpus -= gpus % 8
		}
		runs := longestRun * time.Duration(rapid.IntRange(1, 4).Draw(w.T, "quarters")) / 4
		spec := &gang.Spec{Name: fmt.Sprint(tenant, i), Tenant: tenant, Tier: tier, GPUs: gpus, GPUsPerNode: min(gpus, 8), Estimate: runs}
		if overestimate && rapid.IntRange(0, 2).Draw(w.T, "guess") == 0 {
			spec.Estimate = time.Duration(rapid.Float64Range(1, 3).Draw(w.T, "estimate") * float64(runs))
		}
		if gpus == 16 && rapid.Bool().Draw(w.T, "one leaf") {
			spec.Topology.Require = "leaf"
		}
		out = append(out, gangKind{spec, runs})
	}
	return out
}

// addStream adds a tenant's arrivals until the end of the simulation. They come as one early or late flood, steadily,
// or in bursts. Their total work is load times the cluster's capacity over that time.
func (w *workload) addStream(kinds []gangKind, load float64) {
	pattern := rapid.SampledFrom([]string{"flood", "steady", "bursts", "late flood"}).Draw(w.T, "pattern")
	from := time.Duration(0)
	burst := 1
	switch pattern {
	case "late flood":
		from = w.end * time.Duration(rapid.IntRange(1, 5).Draw(w.T, "from")) / 10
	case "bursts":
		burst = rapid.IntRange(2, 40).Draw(w.T, "burst")
	}
	rate := load * float64(w.gpus()) // GPU-seconds per second
	work := 0.0
	for n := 0; work < rate*(w.end-from).Seconds(); n++ {
		at := from
		if pattern == "steady" || pattern == "bursts" {
			at = time.Duration(work / rate * float64(time.Second))
		}
		for range burst {
			k := kinds[n%len(kinds)]
			w.arrive(at, k)
			work += k.work()
		}
	}
}

// simulate runs the workload, passes each record to observe, and returns the number of events.
func (w *workload) simulate(observe func(Record) error) int {
	e := &countingEngine{Engine: scheduler.New(w.scenario.Rules)}
	if _, err := Run(w.scenario, e, Options{Until: w.end, Brief: true}, observe); err != nil {
		w.Fatal(err)
	}
	return e.events
}

package longrun

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

const (
	month = 30 * Day
	// overloaded is how long the busy tenants request more than the cluster has. Background work fills the rest of the month.
	overloaded = 18 * Day
	// slowest is the speed of the model on the slowest GPUs.
	slowest = 0.4
)

// The tenants other than the busy ones.
const (
	owner    = "owner"    // has a guarantee, and uses it now and then
	resident = "resident" // has a guarantee, and fills it with background work
	previews = "previews" // submits interactive gangs
	visitor  = "visitor"  // submits a few small production gangs
	capped   = "capped"   // has a quota, and requests more
	sweeps   = "sweeps"   // has a backlog of background work
)

// behavior is how the first busy tenant describes its gangs. The rest of the month is the same for each behavior.
type behavior string

const (
	honest     behavior = "states true estimates"
	lying      behavior = "states false estimates or none"
	neverSaves behavior = "never saves"
)

// workload is a month on a mixed cluster with outages. Its gangs save quickly, slowly or never, and their
// estimates are true, false or missing.
type workload struct {
	Scenario
	random   *rand.Rand
	behavior behavior
	gangs    int
	weights  []float64 // of the busy tenants
}

func busyTenant(i int) string { return fmt.Sprint("team", i) }

// generate returns a seed's workload. One seed in twenty has 25 to 50 nodes, and the others 4 to 16.
func generate(seed uint64, c behavior) *workload {
	w := &workload{random: rand.New(rand.NewPCG(seed, 0)), behavior: c}
	nodes := 4 + w.random.IntN(13)
	if seed%20 == 0 {
		nodes = 25 + w.random.IntN(26)
	}
	small := max(1, nodes/8)
	older := 1 + w.random.IntN(nodes/3)
	newer := nodes - older - small
	w.Block("cluster", `node h {; count = %d; fanout = { leaf = 8 }; }; node a {; count = %d; %s; }; node l {; count = %d; gpus = 4; gpu = "L40S"; }`,
		newer, older, OnA100, small)
	w.Block("model video", `speed = { "A100-80GB" = 0.6, "L40S" = %g }`, slowest)
	w.addOutages(newer)

	gpus := 8*nodes - 4*small
	widest := min(8*newer, 64)
	w.addGuarantees(nodes)
	w.addShortGangs(gpus)
	w.Block("tenant "+capped, "max_gpus = 8")
	w.overload(capped, 4, 8, month)
	w.overload(sweeps, 0.3*float64(gpus), widest, month, Background)

	total := 0.0
	for i := range 2 + w.random.IntN(3) {
		w.weights = append(w.weights, float64(1+w.random.IntN(3)))
		total += w.weights[i]
	}
	for i, weight := range w.weights {
		w.Block("tenant "+busyTenant(i), "weight = %g", weight)
		w.overload(busyTenant(i), 0.7*float64(gpus)*weight/total, widest, overloaded)
	}
	return w
}

// addOutages takes one H100 node down every few days, and all of them on some of those days.
func (w *workload) addOutages(nodes int) {
	for at := w.between(Day, 4*Day); at < month; at += w.between(2*Day, 6*Day) {
		first := w.random.IntN(nodes)
		last := first
		if w.random.IntN(3) == 0 {
			first = 0
			last = nodes - 1
		}
		end := at + w.between(time.Hour, Day)
		for n := first; n <= last; n++ {
			w.Block("event", `at = %q; kind = "node_down"; node = "h-%d"`, at, n)
			w.Block("event", `at = %q; kind = "node_up"; node = "h-%d"`, end, n)
		}
	}
}

func (w *workload) addGuarantees(nodes int) {
	share := max(1, nodes/5)
	w.Block("tenant "+owner, "guaranteed = %d", 8*share)
	for at := time.Hour; at < month; at += w.between(time.Hour, Day) {
		w.submit(owner, at, 8*share, Day)
	}
	w.Block("tenant "+resident, "guaranteed = %d", 8*share)
	w.Gang(resident, resident, 4, 0, month, Series(2*share, 0), Background, Saves, unlimitedRetries)
}

func (w *workload) addShortGangs(gpus int) {
	for at := time.Hour; at < month; at += w.between(10*time.Minute, Day) {
		w.submit(previews, at, 8, 10*time.Minute, Interactive)
	}
	for at := 5 * time.Hour; at < month; at += w.between(12*time.Hour, 2*Day) {
		w.gangs++
		name := fmt.Sprint(visitor, "-", w.gangs)
		if w.random.IntN(2) == 0 {
			w.Gang(name, visitor, 2, at, w.between(time.Minute, 20*time.Minute))
		} else { // no more than its share, even beside twelve times its weight
			w.Gang(name, visitor, 1, at, 3*time.Hour, Series(max(2, gpus/30), 0), Saves)
		}
	}
}

// overload keeps a tenant's submissions five days ahead of what the given GPUs can do, until a time.
func (w *workload) overload(tenant string, gpus float64, widest int, until time.Duration, more ...string) {
	const ahead = 5 * Day
	for at := -ahead; at < until-ahead; {
		at += min(time.Duration(w.submit(tenant, max(at, 0), widest, Week, more...)/gpus), 2*Day)
	}
}

const unlimitedRetries = "infra_retries = 100"

// submit adds a gang, and returns its GPUs times its duration.
func (w *workload) submit(tenant string, at time.Duration, widest int, longest time.Duration, more ...string) float64 {
	gpus := 1
	duration := w.between(30*time.Second, longest)
	for 2*gpus <= widest && w.random.IntN(3) > 0 {
		gpus *= 2
	}
	cheaply := Checkpoint(w.between(5*time.Minute, time.Hour), w.between(2*time.Second, 30*time.Second), w.between(5*time.Second, 2*time.Minute))
	slowly := Checkpoint(w.between(time.Hour, 6*time.Hour), w.between(2*time.Minute, 20*time.Minute), w.between(time.Minute, 10*time.Minute))
	saving := w.pick(cheaply, cheaply, cheaply, cheaply, slowly, "")
	tooShort := fmt.Sprintf("estimate = %q", w.between(time.Second, duration))
	tooLong := fmt.Sprintf("estimate = %q", w.between(duration, 10*duration))
	estimate := w.pick("", "", NoEstimate, NoEstimate, tooShort, tooLong)
	falsehood := w.pick(NoEstimate, tooShort, tooShort, tooLong)
	if tenant == busyTenant(0) {
		estimate = ""
		switch w.behavior {
		case lying:
			estimate = falsehood
		case neverSaves:
			saving = ""
		}
	}
	more = append(more, saving, estimate, w.pick(OnH100, `model = "video"`, "", "", ""), unlimitedRetries, fmt.Sprintf("gpus_per_node = %d", min(gpus, 8)))
	w.gangs++
	w.Gang(fmt.Sprint(tenant, "-", w.gangs), tenant, gpus, at.Round(time.Second), duration, more...)
	return float64(gpus) * float64(duration)
}

func (w *workload) pick(choices ...string) string { return choices[w.random.IntN(len(choices))] }

// between draws from a log-uniform distribution.
func (w *workload) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), w.random.Float64())).Round(time.Second)
}

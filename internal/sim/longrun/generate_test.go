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
	// overloadPeriod is how long the busy tenants (see busyTenant) request more than the cluster has. Background work
	// fills the rest of the month.
	overloadPeriod = 18 * Day
	// slowestSpeed is the relative speed of the video model on the slowest GPUs.
	slowestSpeed = 0.4
)

// These are the names of the tenants other than the busy ones.
const (
	owner    = "owner"    // has a guarantee, and uses it now and then
	resident = "resident" // has a guarantee, and fills it with background work
	previews = "previews" // submits interactive gangs
	visitor  = "visitor"  // submits a few small production gangs
	capped   = "capped"   // has a quota, and requests more
	sweeps   = "sweeps"   // has a backlog of background work
)

// behavior is how the first busy tenant describes its gangs. Everything else in a seed's workload is the same for
// each behavior.
type behavior string

const (
	honest     behavior = "states true estimates"
	lying      behavior = "states false estimates or none"
	neverSaves behavior = "never saves"
)

// workload is a month on a mixed cluster with outages. Its gangs save quickly, slowly or never, and their
// estimates are true, false, learned or missing.
type workload struct {
	Scenario
	random    *rand.Rand
	behavior  behavior
	gangCount int
	weights   []float64 // weights holds the fair-share weight of each busy tenant.
}

// busyTenant returns the name of the ith busy tenant. Busy tenants overload the production tier, and compete by weight.
func busyTenant(i int) string { return fmt.Sprint("team", i) }

// generate returns a seed's workload. One seed in twenty has 25 to 50 nodes, and the others 4 to 16.
func generate(seed uint64, b behavior) *workload {
	w := &workload{random: rand.New(rand.NewPCG(seed, 0)), behavior: b}
	nodes := 4 + w.random.IntN(13)
	if seed%20 == 0 {
		nodes = 25 + w.random.IntN(26)
	}
	l40sNodes := max(1, nodes/8)
	a100Nodes := 1 + w.random.IntN(nodes/3)
	h100Nodes := nodes - a100Nodes - l40sNodes
	w.Block("cluster", `node h {; count = %d; fanout = { leaf = 8 }; }; node a {; count = %d; %s; }; node l {; count = %d; gpus = 4; gpu = "L40S"; }`,
		h100Nodes, a100Nodes, OnA100, l40sNodes)
	w.Block("model video", `speed = { "A100-80GB" = 0.6, "L40S" = %g }`, slowestSpeed)
	w.addOutages(h100Nodes)

	gpus := 8*nodes - 4*l40sNodes
	widest := min(8*h100Nodes, 64)
	w.addGuarantees(nodes)
	w.addShortGangs(gpus)
	w.Block("tenant "+capped, "max_gpus = 8")
	w.addBacklog(capped, 4, 8, month)
	w.addBacklog(sweeps, 0.3*float64(gpus), widest, month, Background)

	total := 0.0
	for i := range 2 + w.random.IntN(3) {
		w.weights = append(w.weights, float64(1+w.random.IntN(3)))
		total += w.weights[i]
	}
	for i, weight := range w.weights {
		w.Block("tenant "+busyTenant(i), "weight = %g", weight)
		w.addBacklog(busyTenant(i), 0.7*float64(gpus)*weight/total, widest, overloadPeriod)
	}
	return w
}

// addOutages adds an outage every few days. One in three takes down all H100 nodes, and the others take down one.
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
	guaranteedNodes := max(1, nodes/5)
	w.Block("tenant "+owner, "guaranteed = %d", 8*guaranteedNodes)
	for at := time.Hour; at < month; at += w.between(time.Hour, Day) {
		w.submit(owner, at, 8*guaranteedNodes, Day)
	}
	w.Block("tenant "+resident, "guaranteed = %d", 8*guaranteedNodes)
	w.Gang(resident, resident, 4, 0, month, Series(2*guaranteedNodes, 0), Background, Saves, unlimitedRetries)
}

func (w *workload) addShortGangs(gpus int) {
	for at := time.Hour; at < month; at += w.between(10*time.Minute, Day) {
		w.submit(previews, at, 8, 10*time.Minute, Interactive)
	}
	for at := 5 * time.Hour; at < month; at += w.between(12*time.Hour, 2*Day) {
		w.gangCount++
		name := fmt.Sprint(visitor, "-", w.gangCount)
		if w.random.IntN(2) == 0 {
			w.Gang(name, visitor, 2, at, w.between(time.Minute, 20*time.Minute))
		} else { // This batch is within the visitor's fair share, even if the other tenants have twelve times its weight.
			w.Gang(name, visitor, 1, at, 3*time.Hour, Series(max(2, gpus/30), 0), Saves)
		}
	}
}

// addBacklog submits gangs for a tenant, so that the given number of GPUs always has five days of work queued. The
// work lasts until the time until.
func (w *workload) addBacklog(tenant string, gpus float64, widest int, until time.Duration, attributes ...string) {
	const ahead = 5 * Day
	for at := -ahead; at < until-ahead; {
		at += min(time.Duration(w.submit(tenant, max(at, 0), widest, Week, attributes...)/gpus), 2*Day)
	}
}

const unlimitedRetries = "infra_retries = 100"

// submit adds a random gang of at most widest GPUs that runs for at most longest. It returns the gang's work in
// GPU-nanoseconds.
func (w *workload) submit(tenant string, at time.Duration, widest int, longest time.Duration, attributes ...string) float64 {
	gpus := 1
	duration := w.between(30*time.Second, longest)
	for 2*gpus <= widest && w.random.IntN(3) > 0 {
		gpus *= 2
	}
	cheapCheckpoint := Checkpoint(w.between(5*time.Minute, time.Hour), w.between(2*time.Second, 30*time.Second), w.between(5*time.Second, 2*time.Minute))
	slowCheckpoint := Checkpoint(w.between(time.Hour, 6*time.Hour), w.between(2*time.Minute, 20*time.Minute), w.between(time.Minute, 10*time.Minute))
	checkpoint := w.pick(cheapCheckpoint, cheapCheckpoint, cheapCheckpoint, cheapCheckpoint, slowCheckpoint, "")
	short := w.between(time.Second, duration)
	tooShort := Estimate(short)
	tooLong := Estimate(w.between(duration, 10*duration))
	estimate := w.pick("", "", NoEstimate, Learned(short), tooShort, tooLong)
	falseEstimate := w.pick(NoEstimate, tooShort, tooShort, tooLong)
	if tenant == busyTenant(0) {
		estimate = ""
		switch w.behavior {
		case lying:
			estimate = falseEstimate
		case neverSaves:
			checkpoint = ""
		}
	}
	attributes = append(attributes, checkpoint, estimate, w.pick(OnH100, `model = "video"`, "", "", ""), unlimitedRetries, fmt.Sprintf("gpus_per_node = %d", min(gpus, 8)))
	w.gangCount++
	w.Gang(fmt.Sprint(tenant, "-", w.gangCount), tenant, gpus, at.Round(time.Second), duration, attributes...)
	return float64(gpus) * float64(duration)
}

func (w *workload) pick(choices ...string) string { return choices[w.random.IntN(len(choices))] }

// between returns a random duration from low to high, with a log-uniform distribution.
func (w *workload) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), w.random.Float64())).Round(time.Second)
}

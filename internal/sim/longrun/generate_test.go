package longrun

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

const (
	month = 30 * day
	// owner is the tenant with a guarantee.
	owner = "owner"
	// slowest is the speed of the model on the slowest GPUs.
	slowest = 0.4
)

// workload is a month in which a few busy tenants overload the production tier, beside a tenant with
// a guarantee, interactive previews and background work. Every gang can checkpoint.
type workload struct {
	scenario
	random     *rand.Rand
	gangs      int
	guaranteed int
	weights    []float64 // of the busy tenants
}

func busyTenant(i int) string { return fmt.Sprint("team", i) }

// generate returns a seed's workload. Four consecutive seeds cover the range of 4 to 50 nodes.
func generate(seed uint64) *workload {
	w := &workload{random: rand.New(rand.NewPCG(seed, 0))}
	sizes := []int{4, 6, 12, 25, 51}[(seed-1)%4:]
	nodes := sizes[0] + w.random.IntN(sizes[1]-sizes[0])
	small := max(1, nodes/8)
	older := 1 + w.random.IntN(nodes/3)
	newer := nodes - older - small
	w.block("cluster", `node h {; count = %d; fanout = { leaf = 8 }; }; node a {; count = %d; %s; }; node l {; count = %d; gpus = 4; gpu = "L40S"; }`,
		newer, older, onA100, small)
	w.block("model video", `speed = { "A100-80GB" = 0.6, "L40S" = %g }`, slowest)
	gpus, widest := float64(8*nodes-4*small), min(8*newer, 64)

	w.guaranteed = 8 * max(1, nodes/5)
	w.block("tenant "+owner, "guaranteed = %d", w.guaranteed)
	for at := time.Hour; at < month; at += w.between(time.Hour, day) {
		w.submit(owner, at, w.guaranteed, day)
	}
	for at := time.Hour; at < month; at += w.between(time.Hour, day) {
		w.submit("previews", at, 8, 10*time.Minute, interactive)
	}
	w.overload("sweeps", 0.05*gpus, 2, background)
	total := 0.0
	for i := range 2 + w.random.IntN(3) {
		w.weights = append(w.weights, float64(1+w.random.IntN(3)))
		total += w.weights[i]
	}
	for i, weight := range w.weights {
		w.block("tenant "+busyTenant(i), "weight = %g", weight)
		w.overload(busyTenant(i), gpus*weight/total, widest)
	}
	return w
}

// overload keeps a tenant's submissions ten days ahead of what so many GPUs can do.
func (w *workload) overload(tenant string, gpus float64, widest int, more ...string) {
	for at := -10 * day; at < month; {
		at += min(time.Duration(w.submit(tenant, max(at, 0), widest, 14*day, more...)/gpus), 3*day)
	}
}

// submit adds a gang, and returns its GPUs times its duration.
func (w *workload) submit(tenant string, at time.Duration, widest int, longest time.Duration, more ...string) float64 {
	gpus, duration := 1, w.between(30*time.Second, longest)
	for 2*gpus <= widest && w.random.IntN(3) > 0 {
		gpus *= 2
	}
	more = append(more, checkpoint(w.between(5*time.Minute, time.Hour), w.between(2*time.Second, time.Minute), w.between(5*time.Second, 2*time.Minute)),
		fmt.Sprintf("gpus_per_node = %d", min(gpus, 8)))
	if w.random.IntN(5) > 0 {
		more = append(more, noEstimate)
	}
	more = append(more, []string{onH100, `model = "video"`, "", "", ""}[w.random.IntN(5)])
	w.gangs++
	w.gang(fmt.Sprint(tenant, "-", w.gangs), tenant, gpus, at.Round(time.Second), duration, more...)
	return float64(gpus) * float64(duration)
}

// between draws from a log-uniform distribution.
func (w *workload) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), w.random.Float64())).Round(time.Second)
}

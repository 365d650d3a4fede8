package targets

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// shareTolerance is the relative change in a tenant's GPU time that deadlines may cause.
const shareTolerance = 0.03

// steadyLoad describes a workload of production gangs that use one model and have Poisson arrivals. load is the total
// demand as a share of the capacity, and the tenants have equal parts of it.
type steadyLoad struct {
	nodes, tenants, seeds int
	load                  float64
	length                time.Duration
	// deadline returns a gang's deadline in seconds, or 0.
	deadline func(rng random, tenant, runSeconds int) int
}

func tightDeadline(runSeconds int) int { return runSeconds + 90 }

// mixedDeadline returns a tight deadline, a loose deadline or none, with equal probability.
func mixedDeadline(rng random, _, runSeconds int) int {
	return []int{tightDeadline(runSeconds), 2*runSeconds + 900, 0}[rng.IntN(3)]
}

func (l steadyLoad) workload(seed int) workload {
	rng := newRandom(seed)
	w := workload{nodes: l.nodes, loadSeconds: map[string]int{"m": 40}, until: l.length}
	for tenant := range l.tenants {
		for demand := l.load * float64(gpusPerNode*l.nodes) * l.length.Seconds() / float64(l.tenants); demand > 0; {
			j := job{
				at: rng.uniform(0, l.length.Seconds()), gpus: 8 << rng.weighted(70, 20, 10), runSeconds: rng.between(60, 600),
				tenant: numbered("t", tenant), tier: production, model: "m",
			}
			j.estimate = scale(j.runSeconds, rng.uniform(0.9, 1.2))
			j.deadline = l.deadline(rng, tenant, j.runSeconds)
			w.jobs = append(w.jobs, j)
			demand -= float64(j.gpus * j.runSeconds)
		}
	}
	return w
}

// totals holds sums over all seeds. GPU time is in GPU-seconds.
type totals struct {
	deadlines, missed int
	held              float64
	heldByTenant      []float64
}

func (l steadyLoad) simulate(t *testing.T, edit func(*gang.Spec)) totals {
	t.Helper()
	sum := totals{heldByTenant: make([]float64, l.tenants)}
	for seed := 1; seed <= l.seeds; seed++ {
		w := l.workload(seed)
		w.edit = edit
		r := w.simulate(t)
		sum.deadlines += r.All.Deadlines
		sum.missed += r.All.DeadlinesMissed
		sum.held += r.All.Held
		for i := range sum.heldByTenant {
			sum.heldByTenant[i] += float64(r.summary.PerTenant[numbered("t", i)].GPUSeconds)
		}
	}
	return sum
}

// compare simulates the load twice: with the deadlines visible to the scheduler, and with them hidden. Both runs
// count misses against the same deadlines. compare fails the test if a tenant's GPU time differs by more than
// shareTolerance.
func (l steadyLoad) compare(t *testing.T) (visible, hidden totals) {
	t.Helper()
	visible = l.simulate(t, nil)
	hidden = l.simulate(t, func(s *gang.Spec) { s.DeadlineMillis = 0 })
	t.Logf("missed %d of %d deadlines, and %d with deadlines hidden", visible.missed, visible.deadlines, hidden.missed)
	for i, held := range visible.heldByTenant {
		ratio := held / hidden.heldByTenant[i]
		checkTarget(t, 1-shareTolerance <= ratio && ratio <= 1+shareTolerance,
			"GPU time of tenant t%d, visible / hidden: %.3f, want within %g of 1", i, ratio, shareTolerance)
	}
	return visible, hidden
}

func TestDeadlines_CutMissesAndKeepShares(t *testing.T) {
	for _, nodes := range []int{50} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			visible, hidden := steadyLoad{nodes: nodes, tenants: 5, seeds: 5, load: 0.95, length: 4 * time.Hour, deadline: mixedDeadline}.compare(t)
			if hidden.missed < hidden.deadlines/50 {
				t.Fatal("too few misses with hidden deadlines for a meaningful comparison")
			}
			checkAtMost(t, "misses, visible / hidden", float64(visible.missed)/float64(hidden.missed), 0.8)
		})
	}
}

// In overload, tenant t0 puts a tight deadline on every gang, and the others set none.
func TestDeadlines_DoNotRaiseATenantsShare(t *testing.T) {
	const tenants = 4
	deadline := func(_ random, tenant, runSeconds int) int {
		if tenant > 0 {
			return 0
		}
		return tightDeadline(runSeconds)
	}
	for _, nodes := range []int{50} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			visible, _ := steadyLoad{nodes: nodes, tenants: tenants, seeds: 5, load: 1.6, length: 2 * time.Hour, deadline: deadline}.compare(t)
			checkAtMost(t, "GPU time of tenant t0 / its fair share", visible.heldByTenant[0]/(visible.held/tenants), 1+shareTolerance)
		})
	}
}

package longrun

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
	"github.com/gangd/gangd/internal/sim/soak"
)

// TestMonth_Shares checks that busy tenants whose gangs all save cheaply get their weighted shares within 10 %.
func TestMonth_Shares(t *testing.T) {
	for seed := range soak.Seeds(t, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := generateContended(seed)
			h := c.Run(t, month)
			held, hours := contendedGPUHours(h, len(c.weights))
			t.Logf("%d nodes, %d gangs, weights %v, %d contended hours", len(h.Scenario.Nodes), len(h.Gangs), c.weights, hours)
			if hours < 360 {
				t.Fatal("less than half of the month was contended")
			}
			for i, weight := range c.weights {
				ratio := held[i] / sumOf(held) / (weight / sumOf(c.weights))
				t.Logf("%s got %.3f of its share", busyTenant(i), ratio)
				if math.Abs(ratio-1) > 0.1 {
					t.Errorf("%s is more than 10%% off its weighted share", busyTenant(i))
				}
			}
		})
	}
}

func sumOf(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum
}

// contendedGPUHours returns the GPU-hours that each busy tenant held in contended hours, and the number of those
// hours. An hour is contended if every busy tenant has a pending gang when it begins.
func contendedGPUHours(h *History, tenants int) (held []float64, hours int) {
	held = make([]float64, tenants)
	for at := time.Duration(0); at < month; at += time.Hour {
		if !allHavePendingGangs(h, tenants, at) {
			continue
		}
		hours++
		byTenant := make(map[string]float64)
		for _, a := range h.Attempts {
			byTenant[a.Gang.Spec.Tenant] += float64(a.GPUs) * a.Overlap(Span{From: at, To: at + time.Hour}).Hours()
		}
		for i := range held {
			held[i] += byTenant[busyTenant(i)]
		}
	}
	return held, hours
}

func allHavePendingGangs(h *History, tenants int, at time.Duration) bool {
	waiting := make(map[string]bool)
	for _, g := range h.Gangs {
		if slices.ContainsFunc(g.Waits, func(s Span) bool { return s.From <= at && at < s.To }) {
			waiting[g.Spec.Tenant] = true
		}
	}
	for i := range tenants {
		if !waiting[busyTenant(i)] {
			return false
		}
	}
	return true
}

// contendedWorkload is a month in which a few tenants overload the production tier of a mixed cluster, while short
// interactive gangs also arrive.
type contendedWorkload struct {
	workload
	widest int
}

// generateContended returns a seed's contendedWorkload, on 4 to 16 nodes.
func generateContended(seed uint64) *contendedWorkload {
	c := new(contendedWorkload)
	c.random = rand.New(rand.NewPCG(seed, 1))
	nodes := 4 + c.random.IntN(13)
	a100Nodes := 1 + c.random.IntN(nodes/3)
	c.widest = min(8*(nodes-a100Nodes), 64)
	c.Block("cluster", "node h {; count = %d; fanout = { leaf = 8 }; }; node a {; count = %d; %s; }", nodes-a100Nodes, a100Nodes, OnA100)
	c.Block("model video", `speed = { "A100-80GB" = 0.6 }`)
	c.Drafts(100, time.Hour, 7*time.Hour)
	for range 2 + c.random.IntN(3) {
		c.weights = append(c.weights, float64(1+c.random.IntN(3)))
	}
	for i, weight := range c.weights {
		c.Block("tenant "+busyTenant(i), "weight = %g", weight)
		share := float64(8*nodes) * weight / sumOf(c.weights)
		for at := -10 * Day; at < month; { // keep ten days of work queued for the tenant's share
			work := c.addCheaplySavingGang(busyTenant(i), max(at, 0))
			at += min(time.Duration(work/share), 3*Day)
		}
	}
	return c
}

// addCheaplySavingGang adds a gang whose checkpoints are cheap, and returns its work in GPU-nanoseconds.
func (c *contendedWorkload) addCheaplySavingGang(tenant string, at time.Duration) float64 {
	gpus := 1
	for 2*gpus <= c.widest && c.random.IntN(3) > 0 {
		gpus *= 2
	}
	duration := c.between(30*time.Second, 2*Week)
	checkpoint := Checkpoint(c.between(5*time.Minute, time.Hour), c.between(2*time.Second, time.Minute), c.between(5*time.Second, 2*time.Minute))
	estimate := c.pick("", NoEstimate, NoEstimate, NoEstimate, NoEstimate)
	hardware := c.pick(OnH100, `model = "video"`, "", "", "")
	perNode := fmt.Sprintf("gpus_per_node = %d", min(gpus, 8))
	c.gangCount++
	c.Gang(fmt.Sprint(tenant, "-", c.gangCount), tenant, gpus, at.Round(time.Second), duration, checkpoint, estimate, hardware, perNode)
	return float64(gpus) * float64(duration)
}

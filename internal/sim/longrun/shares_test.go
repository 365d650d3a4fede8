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
			c := generateContest(seed)
			h := c.Run(t, month)
			held, hours := contendedGPUHours(h, len(c.weights))
			t.Logf("%d nodes, %d gangs, weights %v, %d contended hours", len(h.Scenario.Nodes), len(h.Gangs), c.weights, hours)
			if hours < 360 {
				t.Fatal("less than half of the month was contended")
			}
			for i, weight := range c.weights {
				ratio := held[i] / total(held) / (weight / total(c.weights))
				t.Logf("%s got %.3f of its share", busyTenant(i), ratio)
				if math.Abs(ratio-1) > 0.1 {
					t.Errorf("%s is more than 10%% off its weighted share", busyTenant(i))
				}
			}
		})
	}
}

func total(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum
}

// contendedGPUHours adds up what each busy tenant held in the hours that begin with all of them waiting.
func contendedGPUHours(h *History, tenants int) (held []float64, hours int) {
	held = make([]float64, tenants)
	for at := time.Duration(0); at < month; at += time.Hour {
		if !allWait(h, tenants, at) {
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

func allWait(h *History, tenants int, at time.Duration) bool {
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

// contest is a month in which a few tenants overload the production tier of a mixed cluster, beside previews.
type contest struct {
	workload
	widest int
}

// generateContest returns a seed's contest, on 4 to 16 nodes.
func generateContest(seed uint64) *contest {
	c := new(contest)
	c.random = rand.New(rand.NewPCG(seed, 1))
	nodes := 4 + c.random.IntN(13)
	older := 1 + c.random.IntN(nodes/3)
	c.widest = min(8*(nodes-older), 64)
	c.Block("cluster", "node h {; count = %d; fanout = { leaf = 8 }; }; node a {; count = %d; %s; }", nodes-older, older, OnA100)
	c.Block("model video", `speed = { "A100-80GB" = 0.6 }`)
	c.Drafts(100, time.Hour, 7*time.Hour)
	for range 2 + c.random.IntN(3) {
		c.weights = append(c.weights, float64(1+c.random.IntN(3)))
	}
	for i, weight := range c.weights {
		c.Block("tenant "+busyTenant(i), "weight = %g", weight)
		share := float64(8*nodes) * weight / total(c.weights)
		for at := -10 * Day; at < month; { // ten days ahead of what its share can do
			work := c.addSaver(busyTenant(i), max(at, 0))
			at += min(time.Duration(work/share), 3*Day)
		}
	}
	return c
}

// addSaver adds a gang that saves cheaply, and returns its GPUs times its duration.
func (c *contest) addSaver(tenant string, at time.Duration) float64 {
	gpus := 1
	for 2*gpus <= c.widest && c.random.IntN(3) > 0 {
		gpus *= 2
	}
	duration := c.between(30*time.Second, 2*Week)
	saving := Checkpoint(c.between(5*time.Minute, time.Hour), c.between(2*time.Second, time.Minute), c.between(5*time.Second, 2*time.Minute))
	estimate := c.pick("", NoEstimate, NoEstimate, NoEstimate, NoEstimate)
	hardware := c.pick(OnH100, `model = "video"`, "", "", "")
	perNode := fmt.Sprintf("gpus_per_node = %d", min(gpus, 8))
	c.gangs++
	c.Gang(fmt.Sprint(tenant, "-", c.gangs), tenant, gpus, at.Round(time.Second), duration, saving, estimate, hardware, perNode)
	return float64(gpus) * float64(duration)
}

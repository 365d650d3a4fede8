package capacity

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// deepQueue returns a harness with 2,000 nodes and 10,000 pending gangs.
func deepQueue(tb testing.TB, gpus, models int, require string, target time.Duration) *harness {
	pool := onDemand()
	pool.Max = 2000
	pool.DomainSize = map[string]int{"leaf": 16}
	h := newHarness(tb, pool)
	h.join(pool, pool.Max)
	h.round()
	for i := range 10_000 {
		spec := &gang.Spec{GPUs: gpus, GPUsPerNode: 8, Model: fmt.Sprint(i % models), Topology: gang.Topology{Require: require}}
		h.input.Demand.Pending = append(h.input.Demand.Pending, scheduler.GangDemand{
			ID: gang.ID(fmt.Sprint(i)), Spec: spec, GPUs: gpus, Work: time.Duration(90+i*37%180) * time.Second, TargetWait: target,
		})
	}
	return h
}

func TestProjection_LimitsItsSearchInADeepQueue(t *testing.T) {
	h := deepQueue(t, 96, 6, "leaf", time.Hour)
	round := h.planner.observe(h.input)
	round.projectQueue()
	if round.skipped > 2*maxSkipped || len(round.queues) != 1 {
		t.Errorf("skipped %d candidates in %d queues, want at most 2*maxSkipped in one queue", round.skipped, len(round.queues))
	}
	if _, waits := round.plan.Waits["9999"]; !waits {
		t.Error("the plan has no wait for the last gang")
	}
}

func TestProjection_TreatsABurstDuringSteadyArrivalsAsBacklog(t *testing.T) {
	// The burst is 600 node-minutes. Over 30 minutes, it needs 20 nodes in addition to the 7 for arrivals.
	for name, c := range map[string]struct {
		deadline time.Duration
		nodes    int
	}{
		"three boot times":    {time.Hour, 27},
		"an earlier deadline": {2 * boot, 54},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, onDemand())
			h.join(onDemand(), 7)
			h.submitStream(time.Hour)
			h.input.Deadline = func(gang.ID) time.Time { return h.input.Now.Add(c.deadline) }
			h.submit(600, 8, time.Minute)
			h.requireWanted(c.nodes)
		})
	}
}

func BenchmarkProjection(b *testing.B) {
	for _, c := range []struct {
		name, require string
		gpus, models  int
		target        time.Duration
	}{
		{"videos", "", 8, 6, boot},
		{"many-models", "", 8, 200, boot},
		{"half-leaves", "leaf", 64, 6, boot},
		{"uneven-leaves", "leaf", 96, 6, 4 * time.Hour},
	} {
		b.Run(c.name, func(b *testing.B) {
			h := deepQueue(b, c.gpus, c.models, c.require, c.target)
			for b.Loop() {
				h.planner.Plan(h.input)
			}
		})
	}
}

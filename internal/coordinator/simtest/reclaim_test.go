package simtest

import (
	"flag"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var reclaimSeeds = flag.Uint64("drill.reclaims", 6, "drill: number of seeds for reclaims and moves")

// simulateReclaims injects faults into long, checkpointed gangs of one tier. No tenant has a guarantee.
func (w *world) simulateReclaims() string {
	r := &w.rules.Rules
	r.Reclaim = scheduler.ReclaimCheckpointed
	r.Consolidate = true
	r.MinRun = time.Second
	r.Tenants = nil
	w.rules.Applied = func(_ scheduler.Event, _ time.Time, decisions []scheduler.Decision, _ error) {
		for _, d := range decisions {
			if stop, ok := d.(scheduler.Stop); ok {
				w.counts[string(stop.Cause)]++
			}
		}
	}
	w.users.extraSteps = 60
	w.users.edit = func(s *gang.Spec) {
		s.Template = "ddim"
		s.Tier = "production"
		s.Estimate = time.Hour
		s.Checkpoint = &gang.Checkpoint{Retain: new(time.Second)}
		gpus := 2 << w.rng.IntN(3)
		s.GPUs = gpus
		s.GPUsPerNode = gpus
		s.MembersPerNode = 0
		s.Elastic = nil
	}
	return w.simulate()
}

func TestReclaimedAndMovedGangs_Finish(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulateReclaims)
		return
	}
	reclaims := 0
	moves := 0
	for seed := uint64(1); seed <= *reclaimSeeds || min(reclaims, moves) == 0 && seed <= 100; seed++ {
		w := newWorld(seed, mutation{})
		if violated := w.simulateReclaims(); violated != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", violated, w.trace.tail(), seed)
		}
		reclaims += w.counts[string(scheduler.Preempted)]
		moves += w.counts[string(scheduler.Moved)]
	}
	t.Logf("%d reclaims, %d moves", reclaims, moves)
	if min(reclaims, moves) == 0 {
		t.Error("want at least one reclaim and one move")
	}
}

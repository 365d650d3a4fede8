package simtest

import (
	"flag"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var reclaimSeeds = flag.Uint64("drill.reclaims", 6, "drill: number of seeds for reclaims and moves")

// playReclaims disturbs long, checkpointed gangs of one tier. No tenant has a guarantee.
func (w *world) playReclaims() string {
	r := &w.rules.Rules
	r.Reclaim, r.Consolidate, r.MinRun, r.Tenants = scheduler.ReclaimCheckpointed, true, time.Second, nil
	w.rules.Applied = func(_ scheduler.Event, _ time.Time, decisions []scheduler.Decision, _ error) {
		for _, d := range decisions {
			if stop, ok := d.(scheduler.Stop); ok {
				w.counts[string(stop.Cause)]++
			}
		}
	}
	w.users.longer = 60
	w.users.edit = func(s *gang.Spec) {
		s.Template, s.Tier, s.Estimate, s.Checkpoint = "ddim", "production", time.Hour, &gang.Checkpoint{Retain: new(time.Second)}
		gpus := 2 << w.rng.IntN(3)
		s.GPUs, s.GPUsPerNode, s.MembersPerNode, s.Elastic = gpus, gpus, 0, nil
	}
	return w.play()
}

func TestReclaimedAndMovedGangsFinish(t *testing.T) {
	if *again != 0 {
		playAgain(t, (*world).playReclaims)
		return
	}
	reclaims, moves := 0, 0
	for seed := uint64(1); seed <= *reclaimSeeds || min(reclaims, moves) == 0 && seed <= 100; seed++ {
		w := newWorld(seed, planted{})
		if broken := w.playReclaims(); broken != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", broken, w.story.tail(), seed)
		}
		reclaims, moves = reclaims+w.counts[string(scheduler.Preempted)], moves+w.counts[string(scheduler.Moved)]
	}
	if t.Logf("%d reclaims, %d moves", reclaims, moves); min(reclaims, moves) == 0 {
		t.Error("want some of each")
	}
}

package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// The engine recognizes a requeued gang as a victim of preemption only if the coordinator requeues it in the step
// that ends its attempt.
func TestProtection_GrowsAfterPreemptionWithoutProgress(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	w.setTiers(func(tier *scheduler.Tier) { tier.ScaledProtection = true })
	low := w.submit(tierSpec("background", 16, 8))
	protectedFor := func() time.Duration {
		w.await(low, gang.Running)
		g := w.core.gangs.Get(low)
		_, _, until := w.core.engine.ExpectedTimes(low, g.RunBegan())
		return until.Sub(g.RunBegan())
	}
	first := protectedFor()
	w.now = w.now.Add(max(first, time.Second))
	w.awaitSuccess(w.submit(tierSpec("interactive", 16, 8)))
	if second := protectedFor(); first >= 30*time.Second || second < 30*time.Second {
		t.Errorf("protected for %s and then for %s, want less than 30s and then at least 30s", first, second)
	}
}

func TestProtection_CoversASlowLaunch(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	low := w.submit(tierSpec("background", 16, 8))
	w.now = w.now.Add(5 * time.Second) // past the expected first step and its protection
	high := w.submit(tierSpec("interactive", 16, 8))
	if got := w.state(low); got != gang.Launching {
		t.Fatalf("the gang is %s, want launching", got)
	}
	w.await(low, gang.Running)
	w.tickFor(time.Second)
	w.awaitSuccess(high)
	if got := w.core.gangs.Get(low).Attempts(); len(got) == 0 || got[0].For != high {
		t.Errorf("the attempts are %+v, want a preemption once the protection has ended", got)
	}
}

func TestProtection_OfLostWorkSurvivesAFailover(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	low, _ := w.startGang(2, tierSpec("background", 16, 8))
	w.now = w.now.Add(3 * time.Second)
	w.awaitSuccess(w.submit(tierSpec("interactive", 16, 8)))
	w.await(low, gang.Running)
	w.restart(2)
	if lost := lastEvent[scheduler.Adopt](w).Gang.Lost; lost < 3*time.Second {
		t.Errorf("the new leader knows of %v of lost work", lost)
	}
}

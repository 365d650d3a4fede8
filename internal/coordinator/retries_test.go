package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

func TestRetries_BoundConsecutiveFailuresWithoutProgress(t *testing.T) {
	for name, c := range map[string]struct {
		kind       failure.Kind
		checkpoint bool
		ran        time.Duration
		survives   bool
	}{
		"new checkpoints":             {failure.RunnerFailed, true, time.Minute, true},
		"no progress":                 {failure.GPUFailed, false, time.Minute, false},
		"hardware faults after weeks": {failure.GPUFailed, false, 7 * 24 * time.Hour, true},
		"crashes after weeks":         {failure.RunnerFailed, false, 7 * 24 * time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := endlessWorld(t, 2)
			w.noProtocol = true
			spec := simSpec(8, 8)
			spec.InfraRetries = 3
			g := w.core.gangs.Get(w.submit(spec))
			for attempt := 1; attempt <= 4; attempt++ {
				w.await(g.ID(), gang.Running)
				if c.checkpoint {
					w.core.gangs.AddCommittedCheckpoints(g, gang.Saved{Attempt: attempt, Step: attempt, GPUs: 8})
					w.saved[g.ID()] = g.SavedCheckpoints()
				}
				w.jump(c.ran)
				w.transition(func() { w.core.stopper.Fail(g, c.kind, "planted", nil) })
			}
			w.until(2, "a retry or the gang's end", func() bool { return g.State() == gang.Failed || g.State() == gang.Running })
			if survived := g.State() == gang.Running; survived != c.survives {
				t.Errorf("the gang is %s after %d counted failures", g.State(), g.Failures())
			}
		})
	}
}

func TestRetries_NomadsSlownessSpendsNone(t *testing.T) {
	w := readyWorld(t, 35, 2, 2)
	id := w.submit(simSpec(8, 8))
	w.wait(w.core.cfg.ReadyTimeout + time.Second)
	w.wantVerdict(id, failure.NomadUnavailable, gang.PartyService, 0)
}

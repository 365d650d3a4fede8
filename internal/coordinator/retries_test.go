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
			w := autonomousWorld(t, 2)
			w.mute = true
			spec := simSpec(8, 8)
			spec.InfraRetries = 3
			g := w.core.gangs.get(w.submit(spec))
			for attempt := 1; attempt <= 4; attempt++ {
				w.await(g.rec.ID, gang.Running)
				if c.checkpoint {
					g.rec.Save(gang.Saved{Attempt: attempt, Step: attempt, GPUs: 8})
					w.saved[g.rec.ID] = g.rec.Saved
				}
				w.jump(c.ran)
				w.core.fail(g, c.kind, "planted", nil)
				for _, a := range w.core.out.Actions {
					w.act(a)
				}
			}
			w.until(2, "a verdict", func() bool { return g.rec.State == gang.Failed || g.rec.State == gang.Running })
			if survived := g.rec.State == gang.Running; survived != c.survives {
				t.Errorf("the gang is %s after %d counted failures", g.rec.State, g.rec.Failures)
			}
		})
	}
}

func TestRetries_NomadsSlownessSpendsNone(t *testing.T) {
	w := ready(t, 35, 2, 2)
	id := w.submit(simSpec(8, 8))
	w.wait(w.core.cfg.ReadyTimeout + time.Second)
	w.wantVerdict(id, failure.NomadUnavailable, gang.PartyService, 0)
}

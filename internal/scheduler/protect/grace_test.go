package protect_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestGrace_StretchesToTheSaveTime(t *testing.T) {
	for name, c := range map[string]struct {
		tier       string
		save, wait time.Duration
	}{
		"default":          {"", 3 * time.Minute, 3 * time.Minute},
		"configured":       {`grace = "10s"`, 3 * time.Minute, Grace},
		"beyond the bound": {"", 16 * time.Minute, Grace},
	} {
		t.Run(name, func(t *testing.T) {
			AtScales(t, Uniform, func(t *testing.T, s *Situation) {
				s.Block("tier interactive", "%s", c.tier)
				s.Gang("training", "red", s.GPUs, 0, s.Long, Checkpoint(Day, c.save, time.Minute))
				s.Gang("preview", "blue", 1, s.Late, time.Minute, Interactive)
				h := s.Run(t, Day)
				h.StartsWithin("preview", c.wait)
				if c.wait == c.save {
					h.LosesNothing()
				}
			})
		})
	}
}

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
		"default":                  {"", 3 * time.Minute, 3 * time.Minute},
		"configured":               {`grace = "10s"`, 3 * time.Minute, Grace},
		"save longer than MaxWait": {"", 16 * time.Minute, Grace},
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

func TestGrace_SlowSaverProgressesWithoutDelayingDrafts(t *testing.T) {
	s := OnNodes(4)
	s.Gang("training", "red", 32, 0, Week, Background, Checkpoint(4*time.Hour, 12*time.Minute, 5*time.Minute))
	s.Drafts(20, 3*time.Hour, time.Hour)
	h := s.Run(t, Day)
	h.AllStartWithin("draft", MaxWait)

	// The training may be stopped without a save, but not twice in a row. A save and a restore leave over 40 minutes
	// of each hour.
	const want = 3*time.Hour + 9*40*time.Minute
	saved := time.Duration(h.Gangs["training"].Last().ResumedFrom)
	if saved < want {
		t.Errorf("the training saved %s of work, want at least %s", saved, want)
	}
}

func TestGrace_TargetWaitForcesAHardStop(t *testing.T) {
	s := OnNodes(4)
	s.Gang("training", "red", 32, 0, Week, Background, Checkpoint(Day, 3*time.Minute, 2*time.Minute))
	s.Drafts(5, 3*time.Hour, time.Hour)
	s.Run(t, Day).LosesNothing()

	s.Block("tier interactive", `target_wait = "30s"`)
	h := s.Run(t, Day)
	h.AllStartWithin("draft", 30*time.Second)
	if h.Summary.GPUSeconds.Lost == 0 {
		t.Error("no work was lost, although a save takes longer than target_wait")
	}
}

package preempt_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestChain_VictimWaitsForAShortPreemptor(t *testing.T) {
	s := OnNodes(2)
	s.Gang("tuning", "red", 8, 0, Week, Background)
	s.Gang("training", "blue", 8, 0, Week, SavesIn30s)
	s.Drafts(3, 3*time.Hour, time.Hour)
	h := s.Run(t, 6*time.Hour)
	h.AllStartWithin("draft", time.Minute)
	h.Stops("blue", scheduler.Preempted, 3) // Blue's gang loses the least work.
	h.Stops("red", scheduler.Preempted, 0)
}

func TestChain_LongPreemptorTakesTheLowestTier(t *testing.T) {
	s := OnNodes(2)
	s.Gang("tuning", "red", 8, 0, Week, Background, Checkpoint(30*time.Minute, time.Minute, 3*time.Minute))
	s.Gang("training", "blue", 8, 0, Week, Saves)
	s.Gang("session", "green", 8, 3*time.Hour+20*time.Minute, 2*time.Hour, Interactive)
	h := s.Run(t, 6*time.Hour)
	h.StartsWithin("session", MaxWait)
	h.Stops("red", scheduler.Preempted, 1)
	h.Stops("blue", scheduler.Preempted, 0)
}

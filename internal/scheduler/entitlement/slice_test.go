package entitlement_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestMinShare_WideGangIsPreemptedRegardlessOfItsEstimate(t *testing.T) {
	for _, estimate := range []string{NoEstimate, `estimate = "5m"`} {
		AtScales(t, Uniform, func(t *testing.T, s *Situation) {
			s.Gang("batch", "blue", 8, 0, time.Hour, Series(30*s.Nodes, 55*time.Minute/time.Duration(s.Nodes)), estimate)
			s.Gang("training", "red", s.GPUs, time.Minute, s.Long, Background, estimate)
			s.Gang("preview", "green", 1, s.Late+7*time.Hour, time.Minute, Interactive)
			s.Run(t, Day).StartsWithin("preview", time.Hour)
		})
	}
}

func TestMinShare_DaysOfWaitingDoNotDelayADraft(t *testing.T) {
	for _, estimate := range []string{"", NoEstimate} {
		s := OnNodes(4)
		s.Gang("first", "blue", 32, 0, 3*Day)
		s.Gang("training", "red", 32, time.Minute, Week, Background, Saves)
		s.Gang("preview", "blue", 8, 3*Day+time.Hour, 6*time.Minute, Interactive, estimate)
		s.Run(t, 4*Day).StartsWithin("preview", Grace)
	}
}

func TestMinShare_WideGangThatCannotSaveNeverBlocksTheCluster(t *testing.T) {
	for _, estimate := range []string{"", NoEstimate, Estimate(5 * time.Minute)} {
		s := OnNodes(4)
		s.Gang("render", "blue", 8, 0, 20*time.Minute, Series(720, 6*time.Minute))
		s.Gang("tuning", "red", 32, time.Minute, 2*time.Hour, Background, estimate)

		// A render may wait for the running renders to end, and then for the protection of "tuning" to end.
		s.Run(t, 4*Day).AllStartWithin("render", 20*time.Minute+MaxWait)
	}
}

package reserve_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestReservation_ReclaimsTheTenantsOwnBackfill(t *testing.T) {
	s := OnNodes(4)
	s.Gang("obstacle", "red", 8, 0, 2*time.Hour)
	s.Gang("wide", "red", 32, time.Hour, time.Hour)
	s.Gang("backfill", "red", 1, 61*time.Minute, Week, NoEstimate, Saves)
	h := s.Run(t, 4*time.Hour)
	h.StartsWithin("backfill", 0)
	h.StartsWithin("wide", time.Hour+Reviewed)
	h.LosesNothing()
}

// lending returns a scenario in which a gang with checkpoints restarts on GPUs that a wide gang has reserved for hour 11.
func lending(previews string) *Scenario {
	s := OnNodes(4)
	s.Gang("borrower", "red", 8, 0, Week, Saves)
	s.Gang("burst", previews, 32, time.Hour, 10*time.Minute, Interactive)
	s.Gang("obstacle", previews, 8, 61*time.Minute, 10*time.Hour, Interactive)
	s.Gang("holder", "blue", 32, 62*time.Minute, 10*time.Hour)
	return s
}

func TestLoan_PassesToAGangThatOvertakesTheHolder(t *testing.T) {
	s := lending("green")
	s.Gang("backfill", "blue", 16, 2*time.Hour, 8*time.Hour)
	s.Gang("lighter", "yellow", 32, 3*time.Hour, 10*time.Hour)
	s.Run(t, Day).StartsWithin("lighter", 8*time.Hour+Reviewed)
}

func TestLoan_LowerTierOnReservedGPUsYieldsInTime(t *testing.T) {
	for _, gpus := range []int{24, 32} {
		s := lending("green")
		s.Gang("sweep", "yellow", gpus, 2*time.Hour, Week, Background, Checkpoint(time.Hour, 2*time.Minute, 3*time.Minute))
		s.Run(t, Day).StartsWithin("holder", 10*time.Hour+Reviewed)
		s.Gang("draft", "pink", 16, 11*time.Hour+30*time.Minute, 30*time.Second, Interactive)
		s.Run(t, Day).StartsWithin("draft", 5*time.Minute)
	}
}

func TestLoan_IsNotTakenFromTwoTiersDown(t *testing.T) {
	for _, gpus := range []int{24, 32} {
		s := OnNodes(4)
		s.Block("tenant green", "guaranteed = 32")
		s.Gang("borrower", "red", 8, 0, Week, Interactive, Saves)
		s.Gang("burst", "green", 32, time.Hour, 10*time.Minute, Interactive)
		s.Gang("obstacle", "green", 8, 61*time.Minute, 10*time.Hour, Interactive)
		s.Gang("holder", "blue", 32, 62*time.Minute, 10*time.Hour, Interactive)
		s.Gang("sweep", "yellow", gpus, 2*time.Hour, Week, Background, Checkpoint(time.Hour, 2*time.Minute, 3*time.Minute))
		s.Run(t, Day).StartsWithin("holder", 11*time.Hour)
	}
}

func TestLoan_EndsOnceAGuaranteeProtectsIt(t *testing.T) {
	s := lending("red")
	s.Block("tenant red", "guaranteed = 8")
	s.Gang("small", "yellow", 1, 20*time.Hour, time.Hour)
	s.Run(t, Day).StartsWithin("small", 0)
}

// reservedSoon returns a scenario in which half of the cluster is idle for a wide gang, which arrives after a minute
// and starts after 20.
func reservedSoon() *Scenario {
	s := OnNodes(4)
	s.Gang("first", "red", 16, 0, 20*time.Minute)
	s.Gang("wide", "blue", 32, time.Minute, 20*time.Minute)
	return s
}

func TestLoan_BackfillOnAFalseEstimateIsStopped(t *testing.T) {
	s := reservedSoon()
	s.Gang("backfill", "green", 8, 2*time.Minute, 12*time.Hour, Estimate(5*time.Minute))
	h := s.Run(t, Day)
	h.StartsWithin("backfill", 0)
	h.StartsWithin("wide", 19*time.Minute+MaxWait)
	h.FinishesWithin("backfill", 13*time.Hour)
}

func TestLoan_GangsThatSaveUseGPUsReservedForADistantStart(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.Gang("obstacle", "red", 8, 0, s.Long)
		s.Gang("wide", "blue", s.GPUs, s.Late, 20*time.Minute)
		s.Gang("training", "green", 8, s.Late+time.Minute, 2*s.Long, Series(s.Nodes-1, 0), SavesIn30s)
		h := s.Run(t, s.Long+time.Hour)
		h.AllStartWithin("training", time.Hour)
		h.StartsWithin("wide", s.Long-s.Late+MaxWait)
		h.LosesNothing()
	})
}

func TestLoan_NeverStopsAGangThatIsNotPreemptible(t *testing.T) {
	for _, more := range []string{Estimate(5 * time.Minute), NoEstimate, SavesIn30s} {
		s := reservedSoon()
		s.Gang("pinned", "green", 8, 2*time.Minute, 12*time.Hour, Pinned, more)
		h := s.Run(t, Day)
		h.Stops("green", scheduler.Preempted, 0)
		h.FinishesWithin("pinned", 13*time.Hour)
	}
}

package protect_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestGuarantee_ReclaimsAWideBorrowerWhole(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.GuaranteeHalves("tenant")
		s.Gang("borrower", "red", s.GPUs, 0, s.Long, Saves)
		s.Gang("owner", "blue", 4, s.Late, 2*time.Hour)
		h := s.Run(t, sim.Forever)
		h.StartsWithin("owner", Grace)
		h.FinishesWithin("borrower", s.Long+2*time.Hour+time.Minute)
	})
}

func TestGuarantee_YieldsToTheTenantsHigherTier(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.GuaranteeHalves("tenant")
		s.Gang("neighbor", "blue", s.GPUs/2, 0, s.Long)
		s.Stream("red", s.GPUs, 80*time.Minute, s.Late+time.Hour, Background, Saves)
		s.Gang("preview", "red", 8, s.Late+time.Minute, 5*time.Minute, Interactive)
		h := s.Run(t, s.Late+time.Hour)
		h.StartsWithin("preview", time.Minute) // A gang of the stream may have just started.
		h.Stops("blue", scheduler.Preempted, 0)
	})
}

func TestGuarantee_YieldsToTheOrganizationsHigherTier(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.GuaranteeHalves("organization")
		s.Block("tenant research", `organization = "red"`)
		s.Block("tenant product", `organization = "red"`)
		s.Block("tenant neighbor", `organization = "blue"`)
		s.Gang("training", "research", 8, 0, s.Long, Series(s.Nodes/2, 0), Background, Saves)
		s.Gang("neighbor", "neighbor", s.GPUs/2, 0, s.Long)
		s.Gang("preview", "product", 8, s.Late, time.Minute, Interactive)
		h := s.Run(t, sim.Forever)
		h.StartsWithin("preview", Grace)
		h.Stops("research", scheduler.Preempted, 1)
		h.Stops("neighbor", scheduler.Preempted, 0)
	})
}

func TestGuarantee_ReclaimsFromABorrowerThatLostWork(t *testing.T) {
	for _, preemptor := range []string{"red", "blue"} {
		s := OnNodes(4)
		s.Block("tenant blue", "guaranteed = 16")
		s.Gang("borrower", "red", 32, 0, Week)
		s.Gang("first", preemptor, 1, Day, time.Minute, Interactive)
		s.Gang("owner", "blue", 8, Day+time.Hour, time.Hour)
		h := s.Run(t, Day+2*time.Hour)
		h.StartsWithin("first", Grace)
		h.StartsWithin("owner", Grace)
	}
}

func TestGuarantee_TakesTheBorrowerThatLosesLeast(t *testing.T) {
	s := OnNodes(2)
	s.Block("tenant blue", "guaranteed = 8")
	s.Gang("obstacle", "green", 8, 0, 9*time.Hour, Interactive)
	s.Gang("borrower", "red", 8, 0, Week)
	s.Gang("owner", "blue", 8, time.Hour, time.Minute, Series(7, time.Hour))
	s.Gang("other", "green", 8, 9*time.Hour, Week)
	s.Gang("last", "blue", 8, 10*time.Hour, time.Minute)
	h := s.Run(t, 11*time.Hour)
	h.StartsWithin("last", Grace)
	h.Stops("green", scheduler.Preempted, 1)
}

func TestGuarantee_ReclaimsBorrowedMemory(t *testing.T) {
	for _, guaranteed := range []int{4, 16} {
		s := OnNodes(4, AllMemory)
		s.Block("tenant red", "guaranteed = %d", guaranteed)
		s.Block("tenant blue", "guaranteed = 16")
		s.Gang("borrower", "red", 1, 0, Week, Series(4, 0), AllMemory, Saves)
		s.Gang("owner", "blue", 8, time.Hour, time.Hour, `memory = "50GiB"`)
		h := s.Run(t, 2*time.Hour)
		h.StartsWithin("owner", Grace)
		h.Stops("red", scheduler.Preempted, 1)
	}
}

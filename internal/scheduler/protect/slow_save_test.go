package protect_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// slowTurn returns a scenario in which, from hour 11 on, a wide gang waits for a victim that takes 25 minutes to save.
// The victim holds victimGPUs of the 16 GPUs, and the others are idle meanwhile.
func slowTurn(victimGPUs int) *Scenario {
	s := OnNodes(2)
	s.Gang("victim", "red", victimGPUs, 0, Week, Checkpoint(2*time.Hour, 25*time.Minute, time.Minute))
	s.Gang("wide", "blue", 16, 11*time.Hour, 20*time.Minute)
	return s
}

func TestSlowSave_DelaysNoHigherTierOrGuarantee(t *testing.T) {
	for _, victimGPUs := range []int{8, 16} {
		for _, tier := range []string{Interactive, ""} {
			s := slowTurn(victimGPUs)
			if tier == "" {
				s.Block("tenant green", "guaranteed = 1")
			}
			s.Gang("urgent", "green", 1, 11*time.Hour+time.Minute, time.Minute, tier)
			h := s.Run(t, Day)
			h.StartsWithin("urgent", 0)
			h.StartsWithin("wide", time.Hour)
		}
	}
}

func TestSlowSave_ContinuesIfTheHigherTierGainsNothing(t *testing.T) {
	for name, add := range map[string]func(*Scenario){
		"it ends within 15 minutes": func(s *Scenario) {
			s.Gang("urgent", "green", 1, 11*time.Hour+15*time.Minute, time.Minute, Interactive)
		},
		"the gang is of the same tier": func(s *Scenario) {
			s.Gang("other", "green", 1, 11*time.Hour+time.Minute, time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := slowTurn(16)
			add(s)
			h := s.Run(t, 11*time.Hour+26*time.Minute)
			h.StartsWithin("wide", 25*time.Minute)
			h.Stops("red", scheduler.Preempted, 1)
			h.LosesNothing()
		})
	}
}

func TestSlowSave_DraftsUseTheIdleGPUsMeanwhile(t *testing.T) {
	s := slowTurn(8)
	s.Drafts(6, 11*time.Hour+time.Minute, 10*time.Minute)
	h := s.Run(t, 11*time.Hour+26*time.Minute)
	for _, id := range []gang.ID{"draft-0", "draft-1", "draft-2"} {
		h.StartsWithin(id, 0)
	}
	h.StartsWithin("wide", 25*time.Minute)
	h.LosesNothing()
}

func TestSlowSave_GangThatOutlastsItHoldsNoOtherGPUs(t *testing.T) {
	s := slowTurn(8)
	s.Gang("session", "green", 1, 11*time.Hour+time.Minute, Day, Interactive, Estimate(5*time.Minute))
	s.Gang("short", "yellow", 1, 14*time.Hour, time.Minute)
	h := s.Run(t, 15*time.Hour)
	h.StartsWithin("session", 0)
	h.StartsWithin("short", 0)
	h.LosesNothing()
}

func TestSlowSave_IsCalledOffForAGangWithoutAnEstimate(t *testing.T) {
	s := slowTurn(8)
	s.Gang("session", "green", 1, 11*time.Hour+time.Minute, Day, Interactive, NoEstimate)
	h := s.Run(t, 13*time.Hour)
	h.StartsWithin("session", 0)
	h.Stops("red", scheduler.Preempted, 0)
}

func TestSlowSave_OfAMoveDelaysNoHigherTier(t *testing.T) {
	for _, duration := range []time.Duration{time.Minute, Day} {
		s := OnNodes(2)
		s.Gang("pinned", "red", 6, 0, Week, Pinned)
		s.Gang("filler", "red", 2, 0, time.Hour)
		s.Gang("mover", "red", 2, time.Minute, Week, Checkpoint(2*time.Hour, 25*time.Minute, time.Minute))
		s.Gang("wide", "red", 8, 11*time.Hour, 20*time.Minute)
		s.Gang("urgent", "green", 2, 11*time.Hour+time.Minute, duration, Interactive)
		h := s.Run(t, 13*time.Hour)
		h.StartsWithin("urgent", 0)
		h.LosesNothing()
		if duration == time.Minute {
			h.Stops("red", scheduler.Moved, 1)
			h.StartsWithin("wide", 25*time.Minute)
		}
	}
}

func TestSlowSave_ContinuesIfTheHigherTierAwaitsAWarmLane(t *testing.T) {
	s := OnNodes(3)
	s.Block("model video", `load = "2m"`)
	s.Gang("victim", "red", 8, 0, Week, Checkpoint(2*time.Hour, 25*time.Minute, time.Minute))
	s.Gang("pinned", "red", 7, time.Minute, Week, Pinned)
	s.Gang("wide", "blue", 16, 11*time.Hour, 20*time.Minute)
	s.Gang("warm", "green", 1, 10*time.Hour, 59*time.Minute+10*time.Second, Interactive, `model = "video"`)
	s.Gang("urgent", "green", 1, 11*time.Hour+time.Minute, time.Hour, Interactive, `model = "video"`)
	h := s.Run(t, 11*time.Hour+26*time.Minute)
	h.StartsWithin("urgent", time.Minute)
	h.StartsWithin("wide", 25*time.Minute)
}

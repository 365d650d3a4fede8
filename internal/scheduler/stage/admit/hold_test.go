package admit_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestQuota_NotHeldForAGangThatWaitsForCapacity(t *testing.T) {
	for _, guaranteed := range []int{0, 8} {
		s := OnNodes(4)
		s.Block("tenant red", "max_gpus = 16; guaranteed = %d", guaranteed)
		s.Gang("obstacle", "blue", 24, 0, Day)
		s.Gang("wide", "red", 16, time.Hour, time.Hour)
		s.Gang("short", "red", 1, 2*time.Hour, 10*time.Minute, Background, Saves)
		h := s.Run(t, 2*Day)
		h.StartsWithin("short", 0)
		h.StartsWithin("wide", Day-time.Hour)
	}
}

func TestHold_GangAtItsQuotaInitiallyBlocksNoOther(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "max_gpus = 16")
	s.Gang("first", "red", 8, 0, 8*time.Minute)
	s.Gang("wide", "red", 16, time.Minute, time.Hour)
	s.Gang("narrow", "red", 8, 2*time.Minute, 10*time.Minute) // It outlasts "first", and so delays "wide".
	s.Gang("other", "blue", 16, 3*time.Minute, time.Hour)
	h := s.Run(t, time.Hour)
	h.StartsWithin("narrow", 0)
	h.StartsWithin("other", 0)
	h.StartsWithin("wide", 11*time.Minute)
}

func TestHold_NarrowGangsDoNotStarveAWideOne(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		const each = 40 * time.Minute
		s.Block("tenant red", "max_gpus = %d", s.GPUs/2)
		s.Stream("red", s.GPUs/4, each, Day)
		s.Gang("wide", "red", s.GPUs/2, s.Late, time.Hour)
		s.Run(t, Day).StartsWithin("wide", each+MaxWait)
	})
}

func TestHold_QuotaIsNotIdleForADistantStart(t *testing.T) {
	for _, c := range []struct{ name, obstacle, user string }{
		{"tenant waits for GPUs", "green", "red"},
		{"tenant waits for its quota", "red", "red"},
		{"organization waits for GPUs", "green", "blue"},
		{"organization waits for its quota", "red", "blue"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := OnNodes(8)
			if c.user == "red" {
				s.Block("tenant red", "max_gpus = 32")
			} else {
				s.Block("organization lab", "max_gpus = 32")
				s.Block("tenant red", `organization = "lab"`)
				s.Block("tenant blue", `organization = "lab"`)
			}
			gpus := 48
			if c.obstacle == "red" {
				gpus = 8
			}
			s.Gang("obstacle", c.obstacle, gpus, 0, 2*Day)
			s.Gang("wide", "red", 32, 10*time.Minute, time.Hour)
			s.Gang("short", c.user, 8, 2*time.Hour, time.Hour, Series(2, 0))
			s.Gang("training", c.user, 8, 5*time.Hour, 4*Day, Series(2, 0), SavesIn30s)
			h := s.Run(t, 3*Day)
			h.AllStartWithin("short", 0)
			h.AllStartWithin("training", time.Hour)
			h.StartsWithin("wide", 2*Day-10*time.Minute+MaxWait)
			h.LosesNothing()
		})
	}
}

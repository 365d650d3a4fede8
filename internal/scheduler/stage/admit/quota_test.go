package admit_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestQuota_YieldsToTheTenantsHigherTier(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.Block("tenant red", "max_gpus = %d", s.GPUs/2)
		s.Stream("red", s.GPUs, 80*time.Minute, s.Late+time.Hour, Background, Saves)
		s.Gang("preview", "red", 8, s.Late+time.Minute, 5*time.Minute, Interactive)
		s.Run(t, s.Late+time.Hour).StartsWithin("preview", time.Minute)
	})
}

func TestQuota_SiblingReclaimsWithinAnOrganization(t *testing.T) {
	for name, c := range map[string]struct {
		guaranteed, gpus int
		wait             time.Duration
	}{"guarantee": {8, 8, Grace}, "fair share": {0, 1, Reviewed}} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(4)
			s.Block("organization lab", "max_gpus = 16")
			s.Block("tenant red", `organization = "lab"`)
			s.Block("tenant blue", `organization = "lab"; guaranteed = %d`, c.guaranteed)
			s.Gang("incumbent", "red", 8, 0, Week, Series(2, 0), Saves)
			s.Gang("sibling", "blue", c.gpus, time.Hour, time.Hour)
			h := s.Run(t, 3*time.Hour)
			h.StartsWithin("sibling", c.wait)
			h.Stops("red", scheduler.Preempted, 1)
		})
	}
}

func TestQuota_GangsThatCannotFreeItReserveNothing(t *testing.T) {
	s := OnNodes(4)
	s.Block("organization o", "max_gpus = 16")
	s.Block("tenant red", `organization = "o"`)
	s.Block("tenant blue", `organization = "o"; guaranteed = 8`)
	s.Gang("sibling", "red", 16, 0, Week, Interactive)
	s.Gang("capped", "blue", 1, time.Minute, time.Hour, Series(8, 0))
	s.Gang("stream", "green", 1, 0, time.Hour, Series(60, 10*time.Minute))
	s.Gang("wide", "yellow", 16, 2*time.Hour, time.Hour)
	s.Run(t, 12*time.Hour).StartsWithin("wide", time.Hour)
}

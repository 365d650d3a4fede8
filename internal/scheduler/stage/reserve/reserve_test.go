package reserve_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/sim"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestReservation_TrueEstimateDoesNotLengthenTheWait(t *testing.T) {
	for _, others := range []string{NoEstimate, `estimate = "5m"`} {
		AtScales(t, Uniform, func(t *testing.T, s *Situation) {
			const each = 2 * time.Hour
			s.Stream("red", s.GPUs/3, each, Day, others)
			var silent Scenario
			silent.WriteString(s.String())
			silent.Gang("wide", "blue", s.GPUs, s.Late, s.Long, NoEstimate)
			s.Gang("wide", "blue", s.GPUs, s.Late, s.Long)
			s.Run(t, Day).StartsWithin("wide", min(3*each, silent.Run(t, Day).Gangs["wide"].Waits[0].To-s.Late))
		})
	}
}

func TestReservation_BackfillContinuesBehindALongGang(t *testing.T) {
	for _, estimate := range []string{NoEstimate, `estimate = "5m"`} {
		AtScales(t, Uniform, func(t *testing.T, s *Situation) {
			s.Gang("obstacle", "red", 8, 0, s.Long, estimate)
			s.Gang("wide", "blue", s.GPUs, s.Late, time.Hour, estimate)
			s.Gang("overrun", "green", 1, s.Late+time.Minute, 40*time.Minute, Series(12, 40*time.Minute), estimate)
			s.Gang("short", "gray", 1, s.Long/2, 2*time.Minute)
			h := s.Run(t, sim.Forever)
			h.StartsWithin("short", time.Hour)
			h.StartsWithin("wide", s.Long-s.Late+time.Hour)
		})
	}
}

func TestReservation_CountedPerGPUModel(t *testing.T) {
	AtScales(t, Mixed, func(t *testing.T, s *Situation) {
		s.Gang("backlog", "red", s.GPUs/2, 0, s.Long, Series(5+s.Nodes, 0), OnH100)
		s.Stream("red", s.GPUs/4, time.Hour, Day, OnA100)
		s.Gang("wide", "red", s.GPUs/2, s.Late, time.Hour, OnA100)
		s.Run(t, s.Late+3*time.Hour).StartsWithin("wide", time.Hour)
	})
}

func TestReservation_BackfillContinuesAfterAPreemption(t *testing.T) {
	s := OnNodes(4)
	s.Gang("tuning", "red", 8, 0, Week, Background)
	s.Gang("preview", "red", 32, Day, 30*time.Second, Interactive)
	s.Gang("wide", "blue", 32, Day+time.Hour, time.Hour)
	s.Gang("short", "green", 1, Day+2*time.Hour, 10*time.Minute)
	s.Run(t, Day+3*time.Hour).StartsWithin("short", 0)
}

package place_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestPlacement_LeavesRequestedGPUsToOthers(t *testing.T) {
	for _, model := range []string{OnH100, OnA100} {
		AtScales(t, Mixed, func(t *testing.T, s *Situation) {
			s.Gang("flexible", "red", 4, 0, s.Long, Saves)
			s.Gang("specific", "blue", s.GPUs/2, 0, time.Hour, model)
			h := s.Run(t, Day)
			h.StartsWithin("flexible", 0)
			h.StartsWithin("specific", 0)
		})
	}
}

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

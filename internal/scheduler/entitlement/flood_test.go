package entitlement_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestFlood_LowerTierOvertakesTheBacklogWithoutPreempting(t *testing.T) {
	s := OnNodes(4)
	s.Gang("flood", "red", 8, 0, 2*Day, Series(8, 0), Interactive, Saves)
	s.Gang("lower", "blue", 1, time.Hour, 10*time.Minute)
	h := s.Run(t, 2*Day+2*time.Hour)
	h.FinishesWithin("lower", 2*Day)
	h.Stops("red", scheduler.Preempted, 0)
}

package entitlement_test

import (
	"math"
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// overloaded returns a scenario in which renders request more than the cluster has, for three days.
func overloaded() *Scenario {
	s := OnNodes(4)
	s.Gang("render", "blue", 8, 0, 20*time.Minute, Series(1080, 4*time.Minute))
	return s
}

func TestMinShare_WideGangThatSavesGetsItsShare(t *testing.T) {
	s := overloaded()
	s.Gang("training", "red", 32, time.Minute, Week, Background, SavesIn30s)
	got := s.Run(t, 3*Day).Share("red")
	if math.Abs(got-0.05) > 0.01 {
		t.Errorf("the background tier got %.3f of the cluster, want its min_share of 0.05", got)
	}
}

func TestMinShare_CreditDoesNotAccumulateForDays(t *testing.T) {
	s := OnNodes(4)
	s.Gang("obstacle", "green", 32, 0, 5*Day)
	s.Gang("training", "red", 32, time.Minute, Week, Background, SavesIn30s)
	s.Gang("render", "blue", 8, 5*Day-time.Minute, 20*time.Minute, Series(72, 5*time.Minute))
	held := s.Run(t, 5*Day+6*time.Hour).Held("red") / 32

	// Five days of waiting earn six hours of credit, of which the tier keeps 15 minutes. The next six hours earn 18 minutes.
	if held > time.Hour.Seconds() {
		t.Errorf("the background tier held the cluster for %.0f s of six busy hours, want at most an hour", held)
	}
}

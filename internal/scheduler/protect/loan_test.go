package protect_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestLoan_TurnWithAFalseEstimateEnds(t *testing.T) {
	s := OnNodes(4)
	s.Gang("training", "red", 32, 0, Week, SavesIn30s)
	s.Gang("turn", "blue", 8, 6*time.Hour, 4*Day, Estimate(5*time.Minute))
	h := s.Run(t, Day)
	h.StartsWithin("turn", Reviewed)
	if t.Failed() {
		return
	}
	due := h.Gangs["turn"].Attempts[0].From + 5*time.Minute + MaxWait
	h.Holds("red", due+Review, 32)
}

func TestLoan_FalseEstimateDoesNotWinTheWeek(t *testing.T) {
	for _, estimate := range []string{Estimate(3 * time.Hour), NoEstimate} {
		s := OnNodes(4)
		s.Gang("honest", "red", 32, 0, Week, SavesIn30s)
		s.Gang("understated", "blue", 32, time.Hour, Week, estimate)
		h := s.Run(t, Week)

		// A tenant that saves gets no less than one that does not, give or take a turn.
		turn := 32 * (4 * time.Hour).Seconds()
		if h.Held("red")+turn < h.Held("blue") {
			t.Errorf("with %s, the tenant that saves got %.2f of the week, and the other %.2f", estimate, h.Share("red"), h.Share("blue"))
		}
	}
}

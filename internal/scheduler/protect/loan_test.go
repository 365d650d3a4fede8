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

func TestLoan_FalseEstimateGainsNoShare(t *testing.T) {
	for _, estimate := range []string{Estimate(3 * time.Hour), NoEstimate} {
		s := OnNodes(4)
		s.Gang("honest", "red", 32, 0, Week, SavesIn30s)
		s.Gang("understated", "blue", 32, time.Hour, Week, estimate)
		h := s.Run(t, Week)

		// A tenant whose gangs save gets no less than one whose gangs do not, give or take one turn of four hours.
		turn := 32 * (4 * time.Hour).Seconds()
		if h.Held("red")+turn < h.Held("blue") {
			t.Errorf("with %s, the tenant that saves got %.2f of the week, and the other %.2f", estimate, h.Share("red"), h.Share("blue"))
		}
	}
}

// In each case, the lender cannot start for two days. The backfilled gang must not lose its work to a gang that arrives later.
func TestLoan_BorrowerWithoutCheckpointsIsStoppedOnlyForAGangThatItOvertook(t *testing.T) {
	for name, c := range map[string]struct {
		obstacle, tier string
		arrives        time.Duration
	}{
		"a gang arrives while the lender seems due":    {Estimate(3*time.Hour + 4*time.Minute), "", 3*time.Hour + 30*time.Second},
		"a later gang overtakes the lender":            {"", "", 10 * time.Hour},
		"a later gang has a guarantee in a lower tier": {"", Background, 10 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(8)
			if c.tier != "" {
				s.Block("tenant yellow", "guaranteed = 8")
			}
			s.Gang("obstacle", "red", 8, 0, 2*Day, c.obstacle)
			s.Gang("lender", "blue", 64, time.Minute, time.Hour)
			s.Gang("backfill", "green", 56, 2*time.Minute, 12*time.Hour, Estimate(10*time.Minute))
			s.Gang("late", "yellow", 1, c.arrives, time.Minute, c.tier)
			s.Run(t, Day).LosesNothing()
		})
	}
}

func TestLoan_NoneFromALenderThatCannotRun(t *testing.T) {
	s := OnNodes(8)
	s.Gang("training", "red", 64, 0, Week, SavesIn30s)
	s.Gang("render", "blue", 8, 2*time.Hour, time.Hour)
	s.Outage(150*time.Minute, 15*time.Hour, "n-7")
	s.Gang("tuning", "green", 8, 4*time.Hour, 12*time.Hour)
	s.Run(t, Day).FinishesWithin("tuning", 12*time.Hour)
}

func TestLoan_GuaranteeDestroysNoWorkOfAHigherTier(t *testing.T) {
	s := OnNodes(8)
	s.Block("tenant blue", "guaranteed = 48")
	s.Gang("obstacle", "red", 32, 0, 10*time.Hour)
	s.Gang("owner", "blue", 48, time.Minute, time.Hour, Background)
	s.Gang("session", "green", 32, 2*time.Minute, 12*time.Hour, Interactive, Estimate(10*time.Minute))
	s.Run(t, Day).LosesNothing()
}

func TestLoan_SlowSaveOfTheLenderDoesNotUseUpTheTurn(t *testing.T) {
	s := OnNodes(8)
	s.Gang("training", "red", 64, 0, Week, Checkpoint(4*time.Hour, 16*time.Minute, time.Minute))
	s.Gang("render", "blue", 8, 3*time.Hour, 3*time.Hour)
	h := s.Run(t, Day)
	h.FinishesWithin("render", 4*time.Hour)
	h.LosesNothing()
}

func TestLoan_EndsWithItsLender(t *testing.T) {
	s := OnNodes(8)
	s.Gang("obstacle", "red", 8, 0, 2*Day)
	s.Gang("lender", "red", 64, time.Minute, time.Hour)
	s.Gang("backfill", "red", 56, 2*time.Minute, 12*time.Hour, Estimate(10*time.Minute))
	s.Gang("later", "red", 56, 3*time.Minute, Week)
	s.Block("event", `at = "5h2m"; kind = "cancel"; gang = "lender"`)
	s.Run(t, Day).FinishesWithin("backfill", 12*time.Hour)
}

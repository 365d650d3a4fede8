package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// historyChecker checks a simulation's History for TestMonth_Properties. Its methods are in month_test.go.
type historyChecker struct {
	*History
	t *testing.T
	// lives lists the gangs in the scenario's order.
	lives []*Life
}

func newHistoryChecker(t *testing.T, history *History) *historyChecker {
	h := &historyChecker{History: history, t: t}
	for _, g := range history.Scenario.Gangs {
		h.lives = append(h.lives, history.Gangs[g.ID])
	}
	return h
}

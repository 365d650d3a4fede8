package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// historyChecker checks a simulation's History for TestMonth_Properties. Its methods are in month_test.go.
type historyChecker struct {
	*History
	t *testing.T
}

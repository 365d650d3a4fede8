package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// historyChecker adds the checks of TestMonth_Properties to a History.
type historyChecker struct {
	*History
	t *testing.T
}

package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// history adds the checks of TestMonth_Properties to a History.
type history struct {
	*History
	t *testing.T
}

package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// history adds the checks of a month to its records.
type history struct {
	*History
	t *testing.T
}

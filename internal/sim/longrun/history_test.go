package longrun

import (
	"testing"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// history wraps a History with the checks for a month.
type history struct {
	*History
	t *testing.T
}

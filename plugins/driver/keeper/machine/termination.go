package machine

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// stopGrace is the time between SIGTERM and SIGKILL when gangd stops a run. Runners
// that speak the protocol get neither.
func (m *Machine) stopGrace() time.Duration {
	if m.resident {
		return 0
	}
	return m.killGrace
}

// terminate closes the lane of a cancelled run.
func (m *Machine) terminate(reason string) {
	e := ending{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: reason}
	if m.stopGrace() == 0 {
		m.close(e, syscall.SIGKILL, 0)
	} else if m.ending == nil { // a repeated order neither signals again nor shortens the grace
		e.graceful = true
		m.close(e, syscall.SIGTERM, m.stopGrace())
	}
}

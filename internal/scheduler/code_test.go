package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
)

// When one of a tenant's many gangs of one shape starts, the others have lost nothing to another tenant.
// explain.Tracker therefore never examines them individually, in that decision or later.
func TestWaitCodes_OneTenantsGangsShareTheirCode(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	for i := range 100 {
		h.submitNodes("", fmt.Sprint("g", i), 1, time.Hour)
	}
	for i := range 3 {
		h.apply(Release{Seat{ID: gang.ID(fmt.Sprint("g", i)), Attempt: 1}})
		if n := len(h.e.state.Queue.ByID["g99"].Subqueue.Class.SharedReason.StaleGangs); n > contract.ReservationsPerTier {
			t.Errorf("after the start of g%d, %d gangs have individual wait codes, want at most ReservationsPerTier", i+1, n)
		}
	}
}

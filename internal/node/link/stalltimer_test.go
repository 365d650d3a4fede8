package link

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStallTimer_WaitsAgainOnlyAfterAStall(t *testing.T) {
	const timeout = 3 * time.Second
	for _, c := range []struct{ stall, extension time.Duration }{{0, 0}, {time.Second, time.Second}, {time.Hour, deadAfter}} {
		synctest.Test(t, func(t *testing.T) {
			started := time.Now()
			expired := make(chan time.Time)
			timer := startStallTimer(timeout, func() { expired <- time.Now() })
			timer.mu.Lock()
			timer.due = timer.due.Add(-c.stall) // virtual time cannot stall, so make the timer seem that late
			timer.mu.Unlock()
			if waited := (<-expired).Sub(started); waited != timeout+c.extension {
				t.Errorf("after a stall of %s, the timer took %s, want %s", c.stall, waited, timeout+c.extension)
			}
		})
	}
}

package coordinator

import (
	"testing"
	"time"
)

func TestLaneIsAbandonedOnce(t *testing.T) {
	var l lane
	start := time.Unix(100, 0)
	deadline := start.Add(closeWithin)
	l.awaitClose(start)
	l.awaitClose(deadline)
	if l.closeOverdue(start) || !l.closeOverdue(deadline) {
		t.Fatalf("close deadline is %v, want %v", l.closeBy, deadline)
	}
	l.abandon("hung")
	l.doom()
	if !l.abandoned() || !l.doomed() || l.closeOverdue(deadline) {
		t.Errorf("health is %d, want abandoned", l.health)
	}
}

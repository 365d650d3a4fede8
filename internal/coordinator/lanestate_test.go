package coordinator

import (
	"testing"
	"time"
)

func TestReconnectingClearsTheKeeperDeadline(t *testing.T) {
	deadline := time.Unix(100, 0)
	early, late := deadline.Add(-time.Second), deadline.Add(time.Second)
	var conn keeperConn
	conn.lose(deadline)
	if !conn.expected(early) || conn.overdue(early) || conn.expected(late) || !conn.overdue(late) {
		t.Errorf("disconnected: %+v", conn)
	}
	conn.open()
	conn.close()
	if conn.expected(early) || conn.overdue(late) {
		t.Errorf("closed after reconnecting: %+v", conn)
	}
}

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

package lanes

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
)

func TestAbandon_EndsTheCloseDeadline(t *testing.T) {
	s := new(step.Step)
	l := new(Lane)
	p := &Pool{step: s}
	start := time.Unix(100, 0)
	deadline := start.Add(time.Minute)
	s.Run(start, func() { p.SetCloseDeadline(l) })
	s.Run(deadline, func() { p.SetCloseDeadline(l) })
	if l.CloseOverdue(start) || !l.CloseOverdue(deadline) {
		t.Fatalf("want the close deadline %v, got lane %+v", deadline, l)
	}
	p.Abandon(l, "hung")
	p.Retire(l)
	if !l.Abandoned() || !l.retired() || l.CloseOverdue(deadline) {
		t.Errorf("want the lane abandoned, retired and no longer overdue, got %+v", l)
	}
}

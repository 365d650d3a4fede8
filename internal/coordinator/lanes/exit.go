package lanes

import (
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// heldExit is the recorded exit of a run.
type heldExit struct {
	run  msg.Run
	exit *msg.RecordedExit
}

// HoldExit keeps the recorded exit of a lane's keeper until it can be applied.
func (p *Pool) HoldExit(l *Lane, exit msg.RecordedExit) { l.held = heldExit{l.Run(), &exit} }

// HeldExit returns that exit, or nil once the lane has closed or left the run.
func (l *Lane) HeldExit() *msg.RecordedExit {
	if l.held.run != l.Run() || l.rec.State == gang.LaneClosed {
		return nil
	}
	return l.held.exit
}

// PostponeEnd keeps Nomad's report of a lane's end for later. Its keeper is gone, even if a broken stream has yet to show that.
func (p *Pool) PostponeEnd(l *Lane, j msg.LaneJob) {
	l.postponedEnd = &j
	p.Disconnect(l)
}

// TakePostponedEnd returns that report, once.
func (p *Pool) TakePostponedEnd(l *Lane) (j msg.LaneJob, postponed bool) {
	if l.postponedEnd == nil {
		return j, false
	}
	j = *l.postponedEnd
	l.postponedEnd = nil
	return j, true
}

package lanes

import (
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// deferredExit is a keeper's recorded exit that has not been applied yet, with the run that the lane had at the time.
type deferredExit struct {
	run  msg.Run
	exit *msg.RecordedExit
}

// HoldExit keeps the recorded exit of a lane's keeper until it can be applied.
func (p *Pool) HoldExit(l *Lane, exit msg.RecordedExit) {
	l.deferredExit = deferredExit{l.Run(), &exit}
}

// HeldExit returns the exit that HoldExit has kept, or nil once the lane has closed or left the run.
func (l *Lane) HeldExit() *msg.RecordedExit {
	if l.deferredExit.run != l.Run() || l.rec.State == gang.LaneClosed {
		return nil
	}
	return l.deferredExit.exit
}

// PostponeEnd keeps Nomad's report of a lane's end for later. It disconnects the keeper, which is gone even if its
// stream has not failed yet.
func (p *Pool) PostponeEnd(l *Lane, j msg.LaneJob) {
	l.postponedEnd = &j
	p.Disconnect(l)
}

// TakePostponedEnd returns and clears the report that PostponeEnd has kept.
func (p *Pool) TakePostponedEnd(l *Lane) (j msg.LaneJob, postponed bool) {
	if l.postponedEnd == nil {
		return j, false
	}
	j = *l.postponedEnd
	l.postponedEnd = nil
	return j, true
}

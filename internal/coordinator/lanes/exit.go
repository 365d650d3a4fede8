package lanes

import "github.com/gangd/gangd/internal/coordinator/msg"

// HoldExit keeps the recorded exit of a lane's keeper until it can be applied.
func (p *Pool) HoldExit(l *Lane, exit msg.RecordedExit) { l.heldExit = &exit }

// HeldExit returns that exit until the lane has closed, or nil.
func (l *Lane) HeldExit() *msg.RecordedExit { return l.heldExit }

// PostponeEnd keeps Nomad's report of a lane's end for later.
func (p *Pool) PostponeEnd(l *Lane, j msg.LaneJob) { l.postponedEnd = &j }

// TakePostponedEnd returns that report, once.
func (p *Pool) TakePostponedEnd(l *Lane) (j msg.LaneJob, postponed bool) {
	if l.postponedEnd == nil {
		return j, false
	}
	j = *l.postponedEnd
	l.postponedEnd = nil
	return j, true
}

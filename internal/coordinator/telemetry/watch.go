package telemetry

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// Watch tracks the GPU activity of one attempt. Idle time grows only with consecutive samples in which no GPU of any
// unfinished member ran a kernel. A kernel, a missing GPU, a gap between samples or a failover resets it. The methods
// that only read accept a nil Watch.
type Watch struct {
	members []member
	// excusedAt is when the gang last had a reason to be idle.
	excusedAt time.Time
	// idleAtWarning is the idle time at which the gang was warned, or 0 if there is no warning.
	idleAtWarning time.Duration
}

// NewWatch returns a watch for an attempt with the given number of members.
func NewWatch(members int) *Watch { return &Watch{members: make([]member, members)} }

// ExcuseIdleness records that the gang cannot compute now, for example because it is saving. Samples that cover this
// moment do not add to its idle time. They do not reset it either, so periodic checkpoints cannot keep an idle gang
// alive.
func (w *Watch) ExcuseIdleness(now time.Time) { w.excusedAt = now }

// MarkMemberDone stops watching a member that has finished.
func (w *Watch) MarkMemberDone(member int) { w.members[member].done = true }

// Observe records a member's sample.
func (w *Watch) Observe(now time.Time, member int, s Sample) {
	m := &w.members[member]
	from := now.Add(-s.Window)
	gap := !m.received.IsZero() && from.Sub(m.received) > maxDelay
	m.latest = s
	m.received = now
	if m.recordMemory(s.Total) {
		w.ExcuseIdleness(now)
	}
	switch {
	case m.done:
	case gap || !s.Idle:
		for i := range w.members {
			w.members[i].idle = 0
		}
	case w.excusedAt.Before(from):
		m.idle += s.Window
	}
}

// Idle returns how long all unfinished members have been idle, or 0 if one has no current sample.
func (w *Watch) Idle(now time.Time) time.Duration {
	if w == nil {
		return 0
	}
	var shortest time.Duration
	for i := range w.members {
		switch m := &w.members[i]; {
		case m.done:
		case m.idle == 0 || stale(m.received, now):
			return 0
		case shortest == 0 || m.idle < shortest:
			shortest = m.idle
		}
	}
	return shortest
}

// Verdict is the action that an idle timeout requires.
type Verdict int

// The verdicts.
const (
	Continue Verdict = iota
	Warn
	Withdraw // the warning no longer applies
	Stop
)

// Judge applies an idle timeout; 0 disables it. It warns once, at half the timeout. If the timeout was lowered
// meanwhile, the gang still gets a quarter of the timeout between the warning and the stop.
func (w *Watch) Judge(now time.Time, timeout time.Duration) Verdict {
	idle := w.Idle(now)
	switch due := timeout > 0 && idle >= timeout/2; {
	case due && !w.Warned():
		w.idleAtWarning = idle
		return Warn
	case !due && w.Warned():
		w.idleAtWarning = 0
		return Withdraw
	case due && idle >= max(timeout, w.idleAtWarning+timeout/4) && w.excusedAt.Before(now):
		return Stop
	}
	return Continue
}

// Warned reports whether a warning is active.
func (w *Watch) Warned() bool { return w != nil && w.idleAtWarning > 0 }

// Member returns a member's current sample, or the zero Sample.
func (w *Watch) Member(now time.Time, member int) Sample {
	if w == nil || member >= len(w.members) || w.members[member].done || stale(w.members[member].received, now) {
		return Sample{}
	}
	return w.members[member].latest
}

// Total aggregates the current samples of all members. It returns nil if there is none.
func (w *Watch) Total(now time.Time) *client.Telemetry {
	if w == nil {
		return nil
	}
	var sum Sum
	for i := range w.members {
		sum.Add(w.Member(now, i).Total)
	}
	return sum.Total()
}

// Activity returns the sample's share of a client.GPUActivity.
func (s Sample) Activity() client.GPUActivity {
	millis := s.Window.Milliseconds()
	if millis == 0 {
		return client.GPUActivity{}
	}
	return client.GPUActivity{Measured: int(s.Time.MeasuredMillis / millis), Busy: float64(s.Time.BusyMillis) / float64(millis)}
}

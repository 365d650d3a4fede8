// Package step lets the coordinator's components share one step of the leader's state machine. A step is the handling
// of one batch of inputs, and is unrelated to a runner's steps. A Step holds the current time, and collects the
// writes and actions that the inputs cause.
package step

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// ErrReconciling is returned for requests that arrive before a new leader has started to schedule.
var ErrReconciling = fmt.Errorf("the new leader is still reconciling cluster state: %w", gang.ErrNotNow)

// Step holds the time and collects the effects of the current step. The zero value is ready to use.
type Step struct {
	// Lanes and Gangs hold the times at which a tick must check each lane and gang. They persist across steps.
	Lanes Timers[gang.LaneID]
	Gangs Timers[gang.ID]

	now      time.Time
	deciding bool
	writes   writeset.Set
	out      msg.Effects
}

// Run performs one step at the given time, and returns its effects.
func (s *Step) Run(now time.Time, work func()) msg.Effects {
	s.now = now
	s.out = msg.Effects{}
	work()
	s.EndBatch()
	slices.SortStableFunc(s.out.Actions, func(a, b msg.Action) int { return cmp.Compare(orderOf(a), orderOf(b)) })
	return s.out
}

// Now returns the time of the current or latest step.
func (s *Step) Now() time.Time { return s.now }

// Deciding reports whether a new leader has finished reconciling. From then on, the engine has the queue and makes decisions.
func (s *Step) Deciding() bool { return s.deciding }

// BeginDeciding records that the leader has finished reconciling.
func (s *Step) BeginDeciding() { s.deciding = true }

// Notify wakes the watchers of a gang.
func (s *Step) Notify(id gang.ID) { s.AddAction(msg.Changed{ID: id}) }

// Reply sends the reply to a request.
func (s *Step) Reply(to int, err error) { s.AddAction(msg.Answer{Reply: to, Err: err}) }

// Writes returns the set to which components add their modified records.
func (s *Step) Writes() *writeset.Set { return &s.writes }

// Write appends a transaction after the ones that EndBatch has already produced.
func (s *Step) Write(batch gang.Batch) { s.out.Batches = append(s.out.Batches, batch) }

// EndBatchWithMarkers is like EndBatch. If the records need several transactions, it surrounds them with the begin and
// commit transactions that markers returns.
func (s *Step) EndBatchWithMarkers(markers func() (begin, commit gang.Batch)) {
	first := len(s.out.Batches)
	s.EndBatch()
	if len(s.out.Batches) > first+1 {
		begin, commit := markers()
		s.out.Batches = append(slices.Insert(s.out.Batches, first, begin), commit)
	}
}

// EffectCount returns a number that changes with each action and each newly modified record.
func (s *Step) EffectCount() int { return len(s.out.Actions) + s.writes.Len() }

// usualRecords is an upper bound on the records that most inputs and decisions modify.
const usualRecords = 25

// Reserve keeps the writes of the next input or decision in one transaction, if it modifies at most usualRecords records.
func (s *Step) Reserve() { s.ReserveRecords(usualRecords) }

// ReserveRecords keeps the given number of further records in one batch, by calling EndBatch if the current batch is too
// full. A record is up to two changes.
func (s *Step) ReserveRecords(records int) {
	if s.writes.Len()+records > gang.MaxBatch/2 {
		s.EndBatch()
	}
}

// EndBatch ends the current batch. The records modified so far are stored atomically, if they fit in one transaction.
func (s *Step) EndBatch() {
	records, batches := s.writes.TakeBatches()
	for _, r := range records {
		if g, ok := r.(interface{ Watched() gang.ID }); ok {
			s.Notify(g.Watched())
		}
	}
	s.out.Batches = append(s.out.Batches, batches...)
}

// AddAction adds an action to the step's effects.
func (s *Step) AddAction(a msg.Action) { s.out.Actions = append(s.out.Actions, a) }

// ReportInternalError reports an internal error, which the leader logs and counts.
func (s *Step) ReportInternalError(format string, args ...any) {
	s.AddAction(msg.Fault{Err: fmt.Errorf(format, args...)})
}

// Log logs a message for operators. args are alternating keys and values.
func (s *Step) Log(text string, args ...any) { s.AddAction(msg.Log{Text: text, Args: args}) }

// orderOf returns an action's sort key. Replies and notifications come after all other actions.
func orderOf(a msg.Action) int {
	switch a.(type) {
	case msg.Answer, msg.Changed:
		return 1
	}
	return 0
}

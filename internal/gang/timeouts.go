package gang

import (
	"cmp"
	"time"
)

// HangTimeouts bound how long a runner may report no progress. Zero selects the default.
type HangTimeouts struct {
	// Start applies until the first few steps are complete.
	Start time.Duration `json:"start_ns,omitempty"`
	// Step applies between later steps.
	Step time.Duration `json:"step_ns,omitempty"`
	// Finish applies after the last step.
	Finish time.Duration `json:"finish_ns,omitempty"`
}

// ActivityInterval is how often a keeper reports the progress of transfers, and the activity
// of a program with protocol "none".
const ActivityInterval = 2 * time.Second

// SteadyAfter is how long a run reports its steps promptly, before it slows down to StepReportInterval.
const SteadyAfter = 30 * time.Second

// StepReportInterval is the least time between a steady lane's reports of steps. A report
// can be twice that late, so it is well below step_timeout.
func (s *Spec) StepReportInterval() time.Duration {
	const usual = time.Second
	if s.Timeouts.Step > 0 {
		return min(usual, s.Timeouts.Step/10)
	}
	return usual
}

// Defaults and limits of the checkpoint block.
const (
	DefaultStallTimeout = 2 * time.Minute
	// MinStallTimeout covers several of a keeper's progress reports.
	MinStallTimeout = 15 * time.Second
	MaxRetain       = 30 * 24 * time.Hour
)

// StallTimeout is how long a save or restore may go without progress.
func (s *Spec) StallTimeout() time.Duration {
	if s.Checkpoint == nil {
		return DefaultStallTimeout
	}
	return cmp.Or(s.Checkpoint.StallTimeout, DefaultStallTimeout)
}

// defaultMemberZeroWait is long enough for a head process that shuts down its workers before it exits.
const defaultMemberZeroWait = 30 * time.Second

// MemberZeroWait is how long member 0 has to succeed after another member has failed. It is 0 unless the gang ends with member 0.
func (s *Spec) MemberZeroWait() time.Duration {
	if !s.EndWithMemberZero {
		return 0
	}
	return cmp.Or(s.Timeouts.Finish, defaultMemberZeroWait)
}

package gang

import (
	"cmp"
	"time"
)

// HangTimeouts limit how long a runner may report no progress. Zero selects the default.
type HangTimeouts struct {
	// Start applies until the first few steps are complete.
	Start time.Duration `json:"start_ns,omitempty"`
	// Step applies between later steps.
	Step time.Duration `json:"step_ns,omitempty"`
	// Finish applies after the last step.
	Finish time.Duration `json:"finish_ns,omitempty"`
}

// ShortestDefaultTimeout is the lowest value that a default hang timeout can have.
const ShortestDefaultTimeout = 10 * time.Minute

// WithShorterDefaults returns the timeouts with limit in place of each that is not set, if limit is below all defaults.
func (t HangTimeouts) WithShorterDefaults(limit time.Duration) HangTimeouts {
	if limit < ShortestDefaultTimeout {
		t.Start = cmp.Or(t.Start, limit)
		t.Step = cmp.Or(t.Step, limit)
		t.Finish = cmp.Or(t.Finish, limit)
	}
	return t
}

// ActivityInterval is how often a keeper reports the progress of transfers, and the activity
// of a program with protocol "none".
const ActivityInterval = 2 * time.Second

// SteadyAfter is how long a keeper reports each step of a run promptly. After that, it reports only once per
// StepReportInterval.
const SteadyAfter = 30 * time.Second

// StepReportInterval returns the minimum time between two step reports of a lane that has run for SteadyAfter. A
// report can be delayed by twice that time, so the interval is well below step_timeout.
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

// StallTimeout returns how long a save or restore may make no progress.
func (s *Spec) StallTimeout() time.Duration {
	if s.Checkpoint == nil {
		return DefaultStallTimeout
	}
	return cmp.Or(s.Checkpoint.StallTimeout, DefaultStallTimeout)
}

// defaultMemberZeroWait is long enough for a head process that shuts down its workers before it exits.
const defaultMemberZeroWait = 30 * time.Second

// MemberZeroWait returns how long member 0 has to succeed after another member has failed. It is 0 without EndWithMemberZero.
func (s *Spec) MemberZeroWait() time.Duration {
	if !s.EndWithMemberZero {
		return 0
	}
	return cmp.Or(s.Timeouts.Finish, defaultMemberZeroWait)
}

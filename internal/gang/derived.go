package gang

import (
	"cmp"
	"time"
)

// Derived holds the values that gangd adds to a specification when it accepts the gang. No attribute sets them.
type Derived struct {
	// Submitter names the token that submitted the gang. It is empty without authentication.
	Submitter string `json:"submitter,omitempty"`
	// User is the person who submitted the gang according to the client, by default as LOGIN@HOST. It is not
	// verified, and may be empty.
	User string `json:"user,omitempty"`
	// ReadyTimeout is the template's limit on the time from placement until all members are ready, or 0.
	ReadyTimeout time.Duration `json:"ready_timeout_ns,omitempty"`
	// MemberNeed is the CPU and memory of each member. It is the template's resources, with the gang's overrides applied.
	MemberNeed Need `json:"member_need,omitzero"`
	// LoadTogether is true if the template has load_together.
	LoadTogether bool `json:"load_together,omitempty"`
	// DefaultMaxRun is true if Spec.MaxRun is the tier's default.
	DefaultMaxRun bool `json:"default_max_run,omitempty"`
	// LearnedEstimate is true if Spec.Estimate does not come from the gang's owner, but from its template or from the
	// run times of similar gangs.
	LearnedEstimate bool `json:"learned_estimate,omitempty"`
	// RunAs is the tenant's Unix user, if the template has run_as = "tenant".
	RunAs UnixUser `json:"run_as,omitempty"`
	// SubordinateIDs is the start of the tenant's range of subordinate user and group IDs. It is set only if the gang
	// names an image.
	SubordinateIDs uint32 `json:"subordinate_ids,omitempty"`
	// Profile is set if the gang has overrides and its lanes can nevertheless be reused.
	Profile Profile `json:"profile,omitempty"`
	// Pins are the versions of the gang's weights and image.
	Pins Pins `json:"pins,omitempty"`
	// ImageWarning says why the gang's own image may be out of date.
	ImageWarning string `json:"image_warning,omitempty"`
	// Suspect is a node that the gang avoids from its first attempt, or nil. Only the video service sets it.
	Suspect *SuspectNode `json:"suspect,omitempty"`
	// QueueOrder becomes Record.Order. It gives a video's second gang the first one's place in the queue.
	QueueOrder uint64 `json:"queue_order,omitempty"`
	// LoadCheck marks the warm-up gang with which a rollout checks that its candidate loads. Other warm-up gangs take
	// only spare GPUs, but this one waits its turn like a user's gang.
	LoadCheck bool `json:"load_check,omitempty"`
	// Submission is nil for a gang that was submitted without an idempotency key.
	Submission *Submission `json:"submission,omitempty"`
}

// Request returns a shallow copy of an accepted specification that can be submitted again under the current policy.
// The copy keeps the values that were resolved at acceptance, so that the new gang does the same work. Those are the
// model's version, the image's digest, the IDs of dependencies, the member size and reuse.
func (s Spec) Request() Spec {
	if s.DefaultMaxRun {
		s.MaxRun = 0
	}
	if s.LearnedEstimate {
		s.Estimate = 0
	}
	s.Version = 0
	s.Reuse = s.ReuseScope()
	s.Derived = Derived{}
	return s
}

// LearnEstimate gives a gang without an estimate one that does not come from its owner. d may be 0.
func (s *Spec) LearnEstimate(d time.Duration) {
	if s.Estimate == 0 && d > 0 {
		s.Estimate = d
		s.LearnedEstimate = true
	}
}

// ExpectedRun returns the estimate, or else the gang's own max_run. It returns 0 if the gang has neither. A tier's
// default max_run says nothing about the gang.
func (s *Spec) ExpectedRun() time.Duration {
	if s.DefaultMaxRun {
		return s.Estimate
	}
	return cmp.Or(s.Estimate, s.MaxRun)
}

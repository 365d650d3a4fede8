package gang

import (
	"cmp"
	"time"
)

// Derived holds the values that gangd adds to a specification when it accepts the gang. No attribute sets them.
type Derived struct {
	// Submitter names the token that submitted the gang. It is empty without authentication.
	Submitter string `json:"submitter,omitempty"`
	// User is the person that the client named, by default as LOGIN@HOST. It is not verified, and may be empty.
	User string `json:"user,omitempty"`
	// ReadyTimeout is the template's limit on the time from placement until all members are ready, or 0.
	ReadyTimeout time.Duration `json:"ready_timeout_ns,omitempty"`
	// MemberNeed is each member's CPU and memory: the template's, with the gang's overrides.
	MemberNeed Need `json:"member_need,omitzero"`
	// LoadTogether is true if the template has load_together.
	LoadTogether bool `json:"load_together,omitempty"`
	// DefaultMaxRun is true if Spec.MaxRun is the tier's default.
	DefaultMaxRun bool `json:"default_max_run,omitempty"`
	// RunAs is the tenant's Unix user, if the template has run_as = "tenant".
	RunAs UnixUser `json:"run_as,omitempty"`
	// SubordinateIDs is the first of the tenant's subordinate IDs, if the gang has its own image.
	SubordinateIDs uint32 `json:"subordinate_ids,omitempty"`
	// Profile is set if the gang has overrides, and its lanes can be reused.
	Profile Profile `json:"profile,omitempty"`
	// Pins are the versions of the gang's weights and image.
	Pins Pins `json:"pins,omitempty"`
	// ImageWarning says why the gang's own image may be out of date.
	ImageWarning string `json:"image_warning,omitempty"`
	// Submission is nil for a gang that was submitted without an idempotency key.
	Submission *Submission `json:"submission,omitempty"`
}

// Request returns a shallow copy of an accepted specification that can be submitted again under
// current policy. Resolved attributes stay resolved, so that it does the same work: the model's version,
// the image's digest, dependency IDs, the member size, the estimate and reuse.
func (s Spec) Request() Spec {
	if s.DefaultMaxRun {
		s.MaxRun = 0
	}
	s.Version = 0
	s.Reuse = s.ReuseScope()
	s.Derived = Derived{}
	return s
}

// ExpectedRun returns the estimate, or else max_run. It returns 0 if the gang has neither.
func (s *Spec) ExpectedRun() time.Duration { return cmp.Or(s.Estimate, s.MaxRun) }

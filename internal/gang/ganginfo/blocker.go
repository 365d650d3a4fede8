package ganginfo

import "github.com/gangd/gangd/internal/gang"

// Blocker is a running gang whose GPUs a pending gang needs and cannot take.
type Blocker struct {
	ID         gang.ID    `json:"id,omitempty"`
	Protection Protection `json:"protection"`
	// Explanation describes the protection. It completes a sentence whose subject is the blocker.
	Explanation string `json:"-"`
	// ForMillis is the time until the protection expires; 0 if time alone does not end it.
	ForMillis int64 `json:"for_ms,omitempty"`
	// EndsInMillis is the time until the gang is expected to end.
	EndsInMillis int64 `json:"ends_in_ms,omitempty"`
	// Guessed is set if the expected end is based only on how long the gang has run.
	Guessed bool `json:"-"`
}

// Protection is the rule that keeps a pending gang from preempting a running one.
type Protection string

// The protections.
const (
	ProtectedPinned       Protection = "not_preemptible" // it has preemptible = false
	ProtectedTier         Protection = "tier"            // the pending gang's tier does not preempt its tier
	ProtectedGuarantee    Protection = "guarantee"       // its owner is within its guarantee
	ProtectedMinShare     Protection = "min_share"       // its tier is within its min_share
	ProtectedStartup      Protection = "startup"         // it started recently (the tier's protected setting)
	ProtectedNoCheckpoint Protection = "no_checkpoint"   // it has saved no checkpoint, so fair share leaves it alone
	ProtectedMinRun       Protection = "min_run"         // it is within its minimum run
	ProtectedFairShare    Protection = "fair_share"      // after the preemption, its owner would have a smaller share than the pending gang's owner
	ProtectedNoTurn       Protection = "no_turn"         // as for fair_share, and the two cannot take turns, because the pending gang would not yield later
	ProtectedSameTenant   Protection = "same_tenant"     // it has the pending gang's tenant and tier
)

package ganginfo

import "github.com/gangd/gangd/internal/gang"

// Blocker is a running gang whose GPUs a pending gang needs and cannot take.
type Blocker struct {
	ID         gang.ID    `json:"id,omitempty"`
	Protection Protection `json:"protection"`
	// Explanation describes the protection. It completes a sentence whose subject is the blocker.
	Explanation string `json:"-"`
	// ForMillis is the time until the protection expires. It is 0 if the protection does not expire with time.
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
	ProtectedPinned       Protection = "not_preemptible" // the blocker has preemptible = false
	ProtectedTier         Protection = "tier"            // the pending gang's tier does not preempt the blocker's tier
	ProtectedGuarantee    Protection = "guarantee"       // the blocker's owner is within its guarantee
	ProtectedMinShare     Protection = "min_share"       // the blocker's tier is within its min_share
	ProtectedStartup      Protection = "startup"         // the blocker started recently (the tier's protected setting)
	ProtectedNoCheckpoint Protection = "no_checkpoint"   // the blocker has saved no checkpoint, so fair share does not preempt it
	ProtectedMinRun       Protection = "min_run"         // the blocker is within its minimum run time
	ProtectedFairShare    Protection = "fair_share"      // after the preemption, the blocker's owner would have a smaller share than the pending gang's owner
	ProtectedNoTurn       Protection = "no_turn"         // as for fair_share, and the two cannot take turns, because the pending gang would not yield later
	ProtectedSameTenant   Protection = "same_tenant"     // the blocker has the pending gang's tenant and tier
	ProtectedWindow       Protection = "reserved_nodes"  // a window reserves the blocker's nodes for its tenant
)

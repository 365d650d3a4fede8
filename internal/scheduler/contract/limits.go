package contract

import (
	"cmp"
	"time"
)

// MaxWait is the longest that a preemptor waits for a victim's protection to end and for the victim to save. A gang
// that would wait longer gets a review (a wider search for victims). A run on borrowed GPUs may exceed its estimate
// by the same amount.
const MaxWait = 15 * time.Minute

// TrialRun is how long a gang may run on borrowed GPUs on the strength of an estimate that its owner never gave. It
// keeps the work that the gang can lose below MaxWait.
const TrialRun = MaxWait - time.Minute

// MaxDrain is the longest that GPUs are kept idle while a gang waits for the rest of its GPUs. It applies to a gang
// under review, and to a gang that goes ahead of higher tiers.
const MaxDrain = 30 * time.Minute

// LongestTurn is about how long gangs that cannot run side by side hold the cluster when they take turns.
const LongestTurn = 4 * time.Hour

// MaxLookahead limits the gangs that one search examines in a tenant's queue.
const MaxLookahead = 256

// DefaultReviewPeriod is how often a gang that faces a long wait is reviewed.
const DefaultReviewPeriod = 5 * time.Minute

// MaxReviews limits two searches in each review period: the failed reviews of a tier's gangs without reservations,
// and the moves to faster GPUs that are tried.
const MaxReviews = 32

// LongWait returns the wait beyond which a gang gets a review, which is a wider search for victims.
func (c *Config) LongWait() time.Duration {
	return max(time.Second, min(MaxWait, cmp.Or(c.MinRun, MaxWait)))
}

// ReviewPeriod returns the time between two reviews of a gang.
func (c *Config) ReviewPeriod() time.Duration { return min(DefaultReviewPeriod, c.LongWait()) }

// MuchFaster is the minimum speedup that justifies a move or a wait.
const MuchFaster = 1.25

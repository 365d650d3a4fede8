package contract

import (
	"cmp"
	"time"
)

// MaxWait is the longest that a gang waits for a victim's protection and save together. A gang that would wait
// longer is reviewed, and a run on loan may exceed its estimate by as much.
const MaxWait = 15 * time.Minute

// MaxDrain is the longest that GPUs stay idle for a review, or for a gang that passes higher tiers.
const MaxDrain = 30 * time.Minute

// LongestTurn is about how long gangs that cannot run side by side hold the cluster when they take turns.
const LongestTurn = 4 * time.Hour

// MaxLookahead limits the gangs that one search examines in a tenant's queue.
const MaxLookahead = 256

// DefaultReviewPeriod is how often a gang that faces a long wait is reviewed.
const DefaultReviewPeriod = 5 * time.Minute

// MaxReviews limits the failed reviews behind a tier's front, and the moves tried, in one review period.
const MaxReviews = 32

// LongWait returns the wait beyond which a gang gets a review, which is a wider search for victims.
func (c *Config) LongWait() time.Duration {
	return max(time.Second, min(MaxWait, cmp.Or(c.MinRun, MaxWait)))
}

// ReviewPeriod returns the time between two reviews of a gang.
func (c *Config) ReviewPeriod() time.Duration { return min(DefaultReviewPeriod, c.LongWait()) }

// MuchFaster is the minimum speedup that justifies a move or a wait.
const MuchFaster = 1.25

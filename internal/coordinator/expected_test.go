package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// These are the intervals and limits that the tests expect. They mirror unexported constants of the packages that the
// comments name.
const (
	planInterval  = 2 * time.Second  // autoscale
	yieldInterval = 10 * time.Second // blockedjobs
	maxArchiving  = 2500             // retention
	maxWhy        = 500              // step

	// checkpoints
	deleteBackoff    = time.Minute
	firstPollDelay   = 10 * time.Second
	longestInterval  = 365 * 24 * time.Hour
	maxRunGrace      = 10 * time.Second
	maxRunStep       = time.Minute
	ordinaryInterval = time.Minute
	saveBackoff      = 5 * time.Second

	// checks
	checkSweepEvery = time.Minute
	firstCheckRetry = 15 * time.Second

	// gangs
	keptInterval         = 5 * time.Second
	maxReordered         = gang.MaxBatch - 10
	maxRequestedVersions = 8
	promptYield          = 700 * time.Millisecond
	publishTimeout       = 24 * time.Hour

	// lanes
	closeWithin          = time.Minute
	preloadBackoff       = 10 * time.Second
	reconnectGrace       = 3 * time.Second
	saveUtilizationAfter = 10 * time.Minute
	variableGrace        = 10 * time.Second

	// liveness
	maxOutageDelay      = 30 * time.Minute
	outageCheckInterval = time.Second
)

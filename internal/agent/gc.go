package agent

import (
	"context"
	"os"
	"runtime/debug"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

// A garbage collection delays the submissions that arrive during it. The agent keeps Go's default GOGC up to twice the
// specified rate of submissions, and trades memory for fewer collections above that. A soft limit keeps it under
// 2 GiB, even with a full queue.
const (
	// Each submission a second beyond ordinaryRate adds percentPerSubmission to GOGC.
	ordinaryRate         = 28
	percentPerSubmission = 10
	minGCPercent         = 100
	maxGCPercent         = 1000
	// gcPercentStep keeps changes rare, because each stops the world.
	gcPercentStep      = 100
	defaultMemoryLimit = 1800 << 20
	gcTuningInterval   = time.Second
	// rateSamples is the number of intervals over which the rate is averaged. The submissions that waited for a
	// failover then add little memory.
	rateSamples = 5
)

// gcTuner derives GOGC from a moving average of the rate of submissions.
type gcTuner struct {
	submissions uint64 // since the process started, at the last sample
	rate        float64
}

// sample records the number of submissions since the process started, and returns GOGC. Call it every
// gcTuningInterval.
func (t *gcTuner) sample(submissions uint64) int {
	latest := float64(submissions-t.submissions) / gcTuningInterval.Seconds()
	t.submissions = submissions
	t.rate += (latest - t.rate) / rateSamples
	extra := int(max(0, t.rate-ordinaryRate) * percentPerSubmission)
	return min(minGCPercent+extra-extra%gcPercentStep, maxGCPercent)
}

// tuneGC applies the agent's defaults for GOGC and GOMEMLIMIT, unless the environment sets them, until ctx ends.
// submissions returns the number of submissions so far.
func tuneGC(ctx context.Context, submissions func() uint64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(defaultMemoryLimit)
	}
	if os.Getenv("GOGC") != "" {
		return
	}
	var tuner gcTuner
	for current := 0; ; {
		if wanted := tuner.sample(submissions()); wanted != current {
			current = wanted
			debug.SetGCPercent(current)
		}
		if retry.Sleep(ctx, gcTuningInterval) != nil {
			return
		}
	}
}

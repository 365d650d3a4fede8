package agent

import (
	"context"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

// A garbage collection delays concurrent submissions. Its duration and the heap's growth until the next one are both
// proportional to the live heap, so the share of time in collections depends only on the allocation rate and GOGC.
// The agent keeps Go's default at the specified load, and trades memory for fewer collections above it. A soft limit
// keeps it under 2 GiB, even with a full queue.
const (
	// Each bytesPerPercent of allocations a second beyond ordinaryRate adds one percent to GOGC.
	ordinaryRate    = 28 << 20
	bytesPerPercent = 16 << 10
	minGCPercent    = 100
	maxGCPercent    = 1000
	// gcPercentStep keeps changes rare, because each stops the world.
	gcPercentStep      = 100
	defaultMemoryLimit = 1800 << 20
	gcTuningInterval   = time.Second
	// rateSamples is the number of intervals over which the rate is averaged. A burst, such as the reconnections
	// after a failover, then adds little memory.
	rateSamples = 30
)

// gcTuner derives GOGC from a moving average of the allocation rate.
type gcTuner struct {
	allocated uint64 // bytes since the process started, at the last sample
	rate      float64
}

// sample records the bytes allocated since the process started, and returns GOGC. Call it every gcTuningInterval.
func (t *gcTuner) sample(allocated uint64) int {
	latest := float64(allocated-t.allocated) / gcTuningInterval.Seconds()
	t.allocated = allocated
	t.rate += (latest - t.rate) / rateSamples
	extra := int(max(0, t.rate-ordinaryRate) / bytesPerPercent)
	return min(minGCPercent+extra-extra%gcPercentStep, maxGCPercent)
}

// tuneGC applies the agent's defaults for GOGC and GOMEMLIMIT, unless the environment sets them, until ctx ends.
func tuneGC(ctx context.Context) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(defaultMemoryLimit)
	}
	if os.Getenv("GOGC") != "" {
		return
	}
	var tuner gcTuner
	allocated := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	for current := 0; ; {
		runtimemetrics.Read(allocated)
		if wanted := tuner.sample(allocated[0].Value.Uint64()); wanted != current {
			current = wanted
			debug.SetGCPercent(current)
		}
		if retry.Sleep(ctx, gcTuningInterval) != nil {
			return
		}
	}
}

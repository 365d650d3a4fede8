package agent

import (
	"context"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

// A garbage collection delays concurrent submissions, and the delay grows with the heap. A small agent therefore
// keeps Go's default, and a large one collects up to ten times less often. A soft limit keeps the agent under 2 GiB,
// even with a full queue.
const (
	// gcPercentStep is added to GOGC for each heapStep of live heap.
	gcPercentStep      = 100
	heapStep           = 12 << 20
	maxGCPercent       = 1000
	defaultMemoryLimit = 1800 << 20
	gcTuningInterval   = time.Second
)

func gcPercent(liveBytes uint64) int {
	return min(gcPercentStep*max(1, int(liveBytes/heapStep)), maxGCPercent)
}

// tuneGC applies the agent's defaults for GOGC and GOMEMLIMIT, unless the environment sets them, until ctx ends.
func tuneGC(ctx context.Context) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(defaultMemoryLimit)
	}
	if os.Getenv("GOGC") != "" {
		return
	}
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for current := 0; ; {
		runtimemetrics.Read(live)
		if wanted := gcPercent(live[0].Value.Uint64()); wanted != current { // only on a change, because SetGCPercent stops the world
			current = wanted
			debug.SetGCPercent(current)
		}
		if retry.Sleep(ctx, gcTuningInterval) != nil {
			return
		}
	}
}

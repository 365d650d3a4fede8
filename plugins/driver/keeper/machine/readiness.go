package machine

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// maxStepWait caps stepWait well below one minute, after which the leader abandons a lane.
const maxStepWait = 40 * time.Second

// readiness holds what the ranks have reported about themselves, which outlasts a run.
type readiness struct {
	ready        []bool // indexed by local rank
	digest       string
	resumeShards runner.ShardSelection
	startMillis  float64 // the longest runner.Ready.StartupMillis
	stepMillis   float64 // the duration of the lane's latest step, possibly from an earlier run
}

// accept records that a rank is ready. It fails if the ranks have different weights.
func (r *readiness) accept(local int, msg runner.Ready) error {
	if !slices.Contains(r.ready, true) {
		r.digest = msg.ModelDigest
		r.resumeShards = msg.ResumeShards
	}
	if msg.ResumeShards != r.resumeShards {
		r.resumeShards = runner.AllShards
	}
	if msg.ModelDigest != r.digest {
		return fmt.Errorf("rank %d loaded model %q, another rank %q: all ranks of a lane must load the same weights",
			local, msg.ModelDigest, r.digest)
	}
	r.ready[local] = true
	r.startMillis = max(r.startMillis, msg.StartupMillis)
	return nil
}

// setReadyRanks marks as ready exactly the ranks that have responded to the latest runner.Wake.
func (r *readiness) setReadyRanks(responded []bool) { copy(r.ready, responded) }

// missingRanks lists the ranks that are not ready.
func (r *readiness) missingRanks() []int {
	var ranks []int
	for local, ready := range r.ready {
		if !ready {
			ranks = append(ranks, local)
		}
	}
	return ranks
}

func (r *readiness) modelDigest() string { return r.digest }

func (r *readiness) clearModel() { r.digest = "" }

// dispatchAction returns the Dispatch for a run. The run's rank numbers must count processes.
func (r *readiness) dispatchAction(run *linkpb.Run) Dispatch {
	return Dispatch{Run: run, Model: r.digest, Shards: r.resumeShards}
}

func (r *readiness) recordStep(millis float64) { r.stepMillis = max(0, millis) }

// stepWait returns how long a rank may take to notice a cancel. A rank may be in native code, or behind queued GPU
// kernels, until its step ends. A starting rank may be blocked until it has connected to its peers.
func (r *readiness) stepWait(starting bool) time.Duration {
	millis := 2 * r.stepMillis
	if starting {
		millis = max(millis, r.startMillis)
	}
	return time.Duration(min(millis, float64(maxStepWait.Milliseconds()))) * time.Millisecond
}

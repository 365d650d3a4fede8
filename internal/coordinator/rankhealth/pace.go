package rankhealth

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// defaultStartTimeout limits the silence before the step time is known, because the first steps compile kernels.
	// defaultFinishTimeout limits the silence while the output is decoded and written.
	defaultStartTimeout  = 15 * time.Minute
	defaultFinishTimeout = 15 * time.Minute
	// saveAllowance is added to the timeout while the ranks save their state: they copy it before they continue, and
	// write it in parallel with their steps.
	saveAllowance = 30 * time.Second
	// minDefaultStepTimeout is the shortest default step_timeout. It covers a recompile or an evaluation
	// pass, and equals the default timeout of PyTorch's NCCL process group.
	minDefaultStepTimeout = gang.ShortestDefaultTimeout
	// The default step_timeout is at least hangMedianFactor times the median step time. It is also at least
	// hangLongestFactor times the second-longest step time, because some runs switch to a slower model partway
	// through.
	hangMedianFactor, hangLongestFactor = 10, 3
	// maxCheckGap is the longest time between two checks that still counts as silence. A longer gap is not counted,
	// because the leader itself may have been stalled.
	maxCheckGap = 5 * time.Second
	// CheckInterval is how often to call CheckSilence or CheckInactivity, so that no gap exceeds maxCheckGap.
	CheckInterval = maxCheckGap / 2
)

// stepTimes is a ring buffer of the durations of the most recent steps.
type stepTimes struct {
	last [32]time.Duration
	n    int
}

func (p *stepTimes) add(step time.Duration) {
	p.last[p.n%len(p.last)] = step
	p.n++
}

// known reports whether there are enough samples to derive a timeout.
func (p *stepTimes) known() bool { return p.n >= 3 }

func (p *stepTimes) timeout() time.Duration {
	all := p.last // copy the array, so that sorting it leaves the ring buffer intact
	sorted := all[:min(p.n, len(all))]
	slices.Sort(sorted)
	return max(minDefaultStepTimeout, hangMedianFactor*sorted[len(sorted)/2], hangLongestFactor*sorted[len(sorted)-2])
}

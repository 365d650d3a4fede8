package rankhealth

import (
	"slices"
	"time"
)

const (
	// defaultStartTimeout limits the silence before the step time is known, because the first steps compile kernels.
	// defaultFinishTimeout limits the silence while the output is decoded and written.
	defaultStartTimeout  = 15 * time.Minute
	defaultFinishTimeout = 15 * time.Minute
	// saveAllowance is added to the timeout while the ranks save their state: they copy it before they continue, and
	// write it in parallel with their steps.
	saveAllowance = 30 * time.Second
	// hangFloor is the shortest default step_timeout. It covers a recompile or an evaluation
	// pass, and equals the default timeout of PyTorch's NCCL process group.
	hangFloor = 10 * time.Minute
	// The default step_timeout is at least hangSteps times the median step time, and at least hangSlowest times the
	// second longest, because some runs switch their model partway through.
	hangSteps, hangSlowest = 10, 3
	// maxCheckGap is the longest time between two checks that still counts as silence. A longer gap is discounted.
	maxCheckGap = 5 * time.Second
	// CheckInterval is how often to call Silence or Inactivity, so that no gap is discounted.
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
	all := p.last // a copy
	sorted := all[:min(p.n, len(all))]
	slices.Sort(sorted)
	return max(hangFloor, hangSteps*sorted[len(sorted)/2], hangSlowest*sorted[len(sorted)-2])
}

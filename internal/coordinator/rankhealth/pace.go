package rankhealth

import (
	"slices"
	"time"
)

const (
	// startWithin bounds the silence before the pace of the steps is known: the first
	// ones compile kernels. finishWithin is that of decoding and writing.
	startWithin  = 15 * time.Minute
	finishWithin = 15 * time.Minute
	// savingMore is added while the ranks save their state: they copy it before they go
	// on, and write it beside their steps.
	savingMore = 30 * time.Second
	// hangFloor is the shortest default step_timeout. It covers a recompile or an evaluation
	// pass, and equals the default timeout of PyTorch's NCCL process group.
	hangFloor = 10 * time.Minute
	// hangSteps is how many steps of the usual length may pass, and hangSlowest how many of
	// the second longest: some runs change their model in the midst of it.
	hangSteps, hangSlowest = 10, 3
	// blink is the longest time between two looks that counts as watching.
	blink = 5 * time.Second
	// CheckInterval is how often to call Silence or Inactivity, so that no gap is discounted.
	CheckInterval = blink / 2
)

// paces are how long the last steps took.
type paces struct {
	last [32]time.Duration
	n    int
}

func (p *paces) add(step time.Duration) {
	p.last[p.n%len(p.last)] = step
	p.n++
}

// known reports whether there are enough to go by.
func (p *paces) known() bool { return p.n >= 3 }

func (p *paces) bound() time.Duration {
	all := p.last // a copy
	sorted := all[:min(p.n, len(all))]
	slices.Sort(sorted)
	return max(hangFloor, hangSteps*sorted[len(sorted)/2], hangSlowest*sorted[len(sorted)-2])
}

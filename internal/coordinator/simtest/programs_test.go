package simtest

import (
	"time"

	"github.com/gangd/gangd/plugins/driver/process"
)

// bug is a defect of a gang's own program. It reaches the ranks in the gang's params.
type bug string

const (
	noBug bug = ""
	// alwaysDiverges and divergesOnce produce NaNs on rank 0 first, in every attempt or only in the first.
	alwaysDiverges bug = "always diverges"
	divergesOnce   bug = "diverges once"
	alwaysCrashes  bug = "always crashes"
	alwaysHangs    bug = "always hangs"
	// trapsSIGTERM runs until SIGKILL.
	trapsSIGTERM bug = "ignores SIGTERM"
)

// failingStep is the first step at which a bug, or a defect of a node, shows.
const failingStep = 2

// finite reports whether a rank's values are finite after a step.
func (lr *laneRun) finite(step int, r *rank) bool {
	diverges := lr.bug == alwaysDiverges || lr.bug == divergesOnce && lr.run.Number == 1
	switch {
	case step < failingStep:
		return true
	case diverges:
		return step == failingStep && lr.firstRank+r.local > 0
	}
	return !r.node.defects.producesNaNs[r.gpu]
}

// failsAt makes the ranks crash or hang instead of completing a step, and reports whether they do.
func (lr *laneRun) failsAt(step int) bool {
	defects := lr.keeper.node.defects
	switch {
	case step < failingStep:
		return false
	case lr.bug == alwaysHangs:
		return true
	case lr.bug == alwaysCrashes, defects.crashesPrograms:
		lr.ranks[0].exit(process.Exit{Code: 1}, true)
		return true
	case defects.fabricDown && lr.spansNodes():
		lr.rankLost()
		return true
	}
	return false
}

func (c *computation) spansNodes() bool {
	for _, lr := range c.laneRuns {
		if lr.keeper.node != c.laneRuns[0].keeper.node {
			return true
		}
	}
	return false
}

func (k *keeper) ignoresSIGTERM() bool { return k.run != nil && k.run.bug == trapsSIGTERM }

// afterSIGTERM calls kill once the program has exited, or its grace is over.
func (k *keeper) afterSIGTERM(grace time.Duration, kill func()) {
	if k.ignoresSIGTERM() {
		k.after(grace, kill)
		return
	}
	kill()
}

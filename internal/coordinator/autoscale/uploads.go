package autoscale

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
)

// How long a driver plugin may take to report an upload: after a keeper has spooled the output,
// and after a lane was interrupted, whose processes must end first.
const spooledWait, interruptedWait = 3 * time.Second, gang.MaxKillTimeout + 10*time.Second

// OutputSpooled suspends scale-in for a lane whose keeper has reported partial output.
func (a *Autoscaler) OutputSpooled(l *lanes.Lane) { a.expectUpload(l.Node(), spooledWait) }

// LaneInterrupted suspends scale-in for a lane that ends without its keeper's report, and so may leave partial output.
func (a *Autoscaler) LaneInterrupted(l *lanes.Lane) {
	if g := a.gangs.Get(l.Gang()); g != nil && g.Spec().Video == "" && l.Allocation() != "" && l.State() != gang.LaneClosed {
		a.expectUpload(l.Node(), interruptedWait)
	}
}

func (a *Autoscaler) expectUpload(node string, within time.Duration) {
	a.nodes.ExpectUpload(node, within)
	shrinks := func(p capacity.PoolPlan) bool { return p.Wanted < p.Ready+p.Pending+p.Draining+p.Unavailable }
	if a.PoolOf(node) != nil && slices.ContainsFunc(a.Current().Pools, shrinks) {
		a.nextPlan = a.step.Now()
	}
}

package warmups

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Lane is the part of a lane's state that the planner uses.
type Lane struct {
	ID                      gang.LaneID
	Model, Template, Tenant string
	Reuse                   gang.Reuse
	GPUs                    int
	Together                gang.LoadedTogether
	State                   gang.LaneState
	Loaded                  bool    // the model is on the lane's GPUs
	Gang                    gang.ID // empty if the lane has no gang
	IdleUntil               time.Time
}

// Unusable returns why a lane on these GPUs must not be reused, or "". n is nil if the node is gone.
func Unusable(n *cluster.Node, gpus []int) string {
	switch {
	case n != nil && (n.State == client.NodeSilent || n.State == client.NodeUnknown || n.State == client.NodeDown):
		return "" // the outage may be brief, or only a restart of the Nomad client
	case n == nil || !n.Schedulable:
		return "node is unschedulable"
	}
	for _, index := range gpus {
		for _, g := range n.GPUs {
			if g.Index == index && !g.Healthy {
				return fmt.Sprintf("GPU %d is unhealthy: %s", index, g.Reason)
			}
		}
	}
	return ""
}

// CloseReason returns why an idle lane should close now, or "". unusable is why the lane must not be reused, or "".
// kept reports whether min_warm keeps the lane open, and is called only once lane_idle has expired.
func CloseReason(unusable string, expired bool, laneIdle time.Duration, kept func() bool) string {
	if unusable == "" && expired && !kept() {
		return fmt.Sprintf("idle for %s (lane_idle)", laneIdle)
	}
	return unusable
}

// Keeps reports whether a nonzero min_warm keeps a reusable idle lane open. Until the planner has a target for the
// model, all lanes of the model count toward min_warm. modelLanes returns their number.
func (p *Planner) Keeps(l Lane, minWarm int, modelLanes func(name string) int) bool {
	name := gang.ModelName(l.Model)
	if m, hasTarget := p.minimum[name]; hasTarget {
		return m.kept[l.ID] || len(m.kept) < minWarm*m.target.spec.LanesPerLoad() && m.target.servedBy(l)
	}
	return modelLanes(name) <= minWarm*max(1, l.Together.Members)
}

// minimumLanes are the lanes that the target of a min_warm keeps open.
type minimumLanes struct {
	target target
	kept   map[gang.LaneID]bool
}

type laneUse struct {
	id        gang.LaneID
	gang      gang.ID
	idleUntil time.Time
	// modelCopy is the same for all lanes that share one loaded copy of the model.
	modelCopy gang.LaneID
}

// mostRecentlyUsed selects about n lanes, starting with those that have a gang. Lanes that share a copy of the model
// are selected together.
func mostRecentlyUsed(lanes []laneUse, n int) map[gang.LaneID]bool {
	slices.SortStableFunc(lanes, func(a, b laneUse) int {
		return cmp.Or(cmp.Compare(b.gang, a.gang), b.idleUntil.Compare(a.idleUntil))
	})
	byCopy := make(map[gang.LaneID][]gang.LaneID)
	for _, l := range lanes {
		byCopy[l.modelCopy] = append(byCopy[l.modelCopy], l.id)
	}
	out := make(map[gang.LaneID]bool)
	for _, l := range lanes {
		if len(out) >= n {
			break
		}
		for _, id := range byCopy[l.modelCopy] {
			out[id] = true
		}
	}
	return out
}

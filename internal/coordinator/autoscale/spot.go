package autoscale

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	onDemandSet = "on-demand"
	restrictOp  = "restrict gangs to on-demand nodes" // names the operation in error messages
)

// HandleEnqueued keeps a new gang with a near deadline off spot nodes until the next plan. Otherwise the gang could start
// on a free spot node before the planner has seen it.
func (a *Autoscaler) HandleEnqueued(g scheduler.Gang) {
	if at := g.Spec.DeadlineMillis; at > 0 && a.AvoidsSpot(a.step.Now(), time.UnixMilli(at), max(0, g.Spec.ExpectedRun()-g.Done)) {
		a.restricted[g.ID] = true
	}
}

// SpotSets returns the node sets to add to a gang's scheduler.Gang.Within.
func (a *Autoscaler) SpotSets(id gang.ID) []string {
	if !a.restricted[id] {
		return nil
	}
	if a.spotNodes == nil {
		a.defineOnDemand()
	}
	return []string{onDemandSet}
}

func (a *Autoscaler) defineOnDemand() {
	a.spotNodes = make(map[string]bool)
	for _, n := range a.engine.Cluster().Nodes() {
		if n.Spot {
			a.spotNodes[n.ID] = true
		}
	}
	a.engine.Report(scheduler.DefineSet{Name: onDemandSet, Nodes: step.SortedKeys(a.spotNodes), Invert: true, Reason: "on-demand nodes, because its deadline is near"}, restrictOp)
}

func (a *Autoscaler) updateSpot(id string) {
	n := a.engine.Cluster().Node(id)
	switch spot := n != nil && n.Spot; {
	case a.spotNodes == nil || a.spotNodes[id] == spot:
	case spot:
		a.spotNodes[id] = true
		a.engine.Report(scheduler.UpdateSet{Name: onDemandSet, Add: []string{id}}, restrictOp)
	default:
		delete(a.spotNodes, id)
		a.engine.Report(scheduler.UpdateSet{Name: onDemandSet, Remove: []string{id}}, restrictOp)
	}
}

// restrict confines exactly these pending gangs to on-demand nodes.
func (a *Autoscaler) restrict(ids []gang.ID) {
	previous := a.restricted
	a.restricted = make(map[gang.ID]bool, len(ids))
	for _, id := range ids {
		a.restricted[id] = true
	}
	for _, id := range slices.Concat(step.SortedKeys(previous), ids) {
		if g := a.gangs.Get(id); g != nil && g.InEngine() && previous[id] != a.restricted[id] {
			a.engine.Report(scheduler.Restrict{ID: id, Within: a.nodeSets(g)}, restrictOp)
		}
	}
}

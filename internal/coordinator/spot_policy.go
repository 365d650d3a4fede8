package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const onDemandSet = "on-demand"

// spotPolicy keeps gangs that are near their deadlines off spot nodes.
type spotPolicy struct {
	env   *env
	gangs *gangTable
	// spot mirrors the nodes that onDemandSet excludes. It is nil until the set is first used.
	spot map[string]bool
	// restricted are the pending gangs that the engine confines to the set.
	restricted map[gang.ID]bool
}

func newSpotPolicy(e *env, gangs *gangTable) *spotPolicy {
	return &spotPolicy{env: e, gangs: gangs, restricted: make(map[gang.ID]bool)}
}

// enqueued restricts a gang until the next plan, before a free spot node can take it.
func (p *spotPolicy) enqueued(g scheduler.Gang) {
	if at := g.Spec.DeadlineMillis; at > 0 && p.env.pools.AvoidsSpot(p.env.now, time.UnixMilli(at), max(0, g.Spec.Estimate-g.Done)) {
		p.restricted[g.ID] = true
	}
}

// sets returns the node sets to add to a gang's scheduler.Gang.Within.
func (p *spotPolicy) sets(id gang.ID) []string {
	if !p.restricted[id] {
		return nil
	}
	if p.spot == nil {
		p.define()
	}
	return []string{onDemandSet}
}

func (p *spotPolicy) define() {
	p.spot = make(map[string]bool)
	for _, n := range p.env.engine.Cluster().Nodes() {
		if n.Spot {
			p.spot[n.ID] = true
		}
	}
	p.tell(scheduler.DefineSet{Name: onDemandSet, Nodes: sortedIDs(p.spot), Invert: true, Reason: "on-demand nodes, because its deadline is near"})
}

func (p *spotPolicy) nodeChanged(id string) {
	n := p.env.engine.Cluster().Node(id)
	switch spot := n != nil && n.Spot; {
	case p.spot == nil || p.spot[id] == spot:
	case spot:
		p.spot[id] = true
		p.tell(scheduler.UpdateSet{Name: onDemandSet, Add: []string{id}})
	default:
		delete(p.spot, id)
		p.tell(scheduler.UpdateSet{Name: onDemandSet, Remove: []string{id}})
	}
}

// restrict confines exactly these pending gangs.
func (p *spotPolicy) restrict(ids []gang.ID) {
	previous := p.restricted
	p.restricted = make(map[gang.ID]bool, len(ids))
	for _, id := range ids {
		p.restricted[id] = true
	}
	for _, id := range slices.Concat(sortedIDs(previous), ids) {
		if g := p.gangs.get(id); g != nil && g.inEngine && previous[id] != p.restricted[id] {
			p.tell(scheduler.Restrict{ID: id, Within: p.env.estimator.nodeSets(g)})
		}
	}
}

func (p *spotPolicy) tell(ev scheduler.Event) {
	if err := p.env.engine.tell(ev); err != nil {
		p.env.fault("restrict gangs to on-demand nodes: %w", err)
	}
}

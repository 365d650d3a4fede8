package gangs

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const avoidanceSweepEvery = 5 * time.Second

// AvoidNode records a node on which the current attempt failed. updateNodePreferences decides the effect on the next
// attempt, once the cause is final.
func (t *Table) AvoidNode(g *Gang, node string) {
	t.edit(g).Avoid = gang.AddAvoided(g.rec.Avoid, node)
	if !slices.Contains(g.blamedNodes, node) {
		g.blamedNodes = append(g.blamedNodes, node)
	}
}

// updateNodePreferences updates the node preferences of a gang that is being requeued.
func (q *Queue) updateNodePreferences(g *Gang) {
	suspicion := g.failure.Verdict().Suspicion
	nodes := g.blamedNodes
	switch {
	case g.failure == failure.NodeUnreachable:
		q.gangs.edit(g).DropProvisionalAvoidance()
		nodes = nil
	case g.failure == "": // Nomad preempted the gang
		suspicion = gang.Unfit
	case g.failure == failure.RanksStalled && len(nodes) == 0:
		nodes = nodesToAvoid(g.rec.Members, g.rec.Attempt)
	case g.spec.LoadCheck && suspicion == gang.Blamed: // a second failure halts a rollout, so it must come from another node
		suspicion = gang.Disputed
	}
	for _, node := range nodes {
		q.gangs.edit(g).AddNodeFailure(node, suspicion, q.step.Now())
	}
	g.blamedNodes = nil
	q.trackAvoidance(g)
}

// nodesToAvoid picks the nodes to avoid after a failure that cannot be blamed on one node. A gang with many nodes
// avoids a different subset after each attempt.
func nodesToAvoid(p gang.Placement, attempt int) (nodes []string) {
	p = slices.CompactFunc(slices.Clone(p), func(a, b gang.Member) bool { return a.Node == b.Node })
	n := min(len(p), gang.MaxAvoided/2)
	for i := range n {
		nodes = append(nodes, p[(attempt*n+i)%len(p)].Node)
	}
	return nodes
}

// trackAvoidance makes a gang's node preferences expire. Those of a load check last, because it must not return to the
// node on which it failed while another node could run it.
func (q *Queue) trackAvoidance(g *Gang) {
	if len(g.rec.Avoid) > 0 && !g.spec.LoadCheck {
		q.avoiding[g.rec.ID] = g
	}
}

// ExpireAvoidance drops expired node preferences. It resubmits each queued gang that no longer refuses a node.
func (q *Queue) ExpireAvoidance() {
	if q.step.Now().Sub(q.avoidanceSwept).Abs() < avoidanceSweepEvery {
		return
	}
	q.avoidanceSwept = q.step.Now()
	for _, id := range step.SortedKeys(q.avoiding) {
		g := q.avoiding[id]
		if g.rec.State.Terminal() || len(g.rec.Avoid) == 0 {
			delete(q.avoiding, id)
			continue
		}
		r := g.rec
		changed, refusalEnded := r.ExpireAvoidance(q.step.Now())
		if changed {
			q.step.Reserve()
			*q.gangs.edit(g) = r
		}
		if refusalEnded && g.inEngine {
			q.Dequeue(g)
			q.enqueue(g)
		}
	}
}

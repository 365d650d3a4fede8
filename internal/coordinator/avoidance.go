package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

const avoidanceSweepEvery = 5 * time.Second

// avoid notes a node on which the current attempt failed. What that means for the next attempt is
// decided in learnFromAttempt, once the cause is final.
func (g *entry) avoid(node string) {
	g.rec.Avoid = gang.AddAvoided(g.rec.Avoid, node)
	if !slices.Contains(g.blamed, node) {
		g.blamed = append(g.blamed, node)
	}
}

// learnFromAttempt updates the node preferences of a gang that is being requeued.
func (q *gangQueue) learnFromAttempt(g *entry) {
	suspicion, nodes := g.failure.Verdict().Suspicion, g.blamed
	switch {
	case g.failure == failure.NodeUnreachable:
		g.rec.Exonerate()
		nodes = nil
	case g.failure == "": // Nomad preempted it
		suspicion = gang.Unfit
	case g.failure == failure.RanksStalled && len(nodes) == 0:
		nodes = someNodes(g.rec.Members, g.rec.Attempt)
	}
	for _, node := range nodes {
		g.rec.FailedOn(node, suspicion, q.now)
	}
	g.blamed = nil
	q.trackAvoidance(g)
}

// someNodes picks the nodes to leave after a failure without a culprit. A wide gang leaves
// other ones after each attempt.
func someNodes(p gang.Placement, attempt int) (nodes []string) {
	n := min(len(p), gang.MaxAvoided/2)
	for i := range n {
		nodes = append(nodes, p[(attempt*n+i)%len(p)].Node)
	}
	return nodes
}

func (q *gangQueue) trackAvoidance(g *entry) {
	if len(g.rec.Avoid) > 0 {
		q.avoiding[g.rec.ID] = g
	}
}

func (q *gangQueue) expireAvoidance() {
	if q.now.Sub(q.avoidanceSwept).Abs() < avoidanceSweepEvery {
		return
	}
	q.avoidanceSwept = q.now
	for _, id := range sortedIDs(q.avoiding) {
		g := q.avoiding[id]
		if g.rec.State.Terminal() || len(g.rec.Avoid) == 0 {
			delete(q.avoiding, id)
			continue
		}
		changed, relaxed := g.rec.ExpireAvoidance(q.now)
		if changed {
			q.leaveRoom(usual)
			q.touch(g)
		}
		if relaxed && g.inEngine {
			q.dequeue(g)
			q.enqueue(g)
		}
	}
}

package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
)

// reclaimWindow is how long after a failure the loss of a node still explains it. A machine
// that shuts down kills its ranks, and their peers fail, before it misses any heartbeat.
const reclaimWindow = 30 * time.Second

// reclaims keeps spot reclaims and scale-in from spending the retries of gangs.
type reclaims struct {
	env   *env
	nodes *nodes.Registry
	// recent are the failures on spot pools within reclaimWindow.
	recent map[gang.ID]recentFailure
}

type recentFailure struct {
	attempt int
	members gang.Placement
	until   time.Time
}

// takenNode names a pool node of the placement that is being taken away, or returns "".
func (r *reclaims) takenNode(members gang.Placement) string {
	if !r.env.pools.Enabled() {
		return ""
	}
	for _, m := range members {
		pool, o := r.env.pools.poolOf(m.Node), r.nodes.Observe(m.Node)
		if o.Removed && o.Name == "" && r.nodes.Listed() {
			return m.Node // purged before this leader could learn its pool
		}
		if pool == nil {
			continue
		}
		// Just after a failover no plugin is connected yet.
		unreachable := o.Down || o.Removed || o.Silent || !o.Connected && r.env.deciding()
		// The Autoscaler drains a node, which makes it ineligible, before it deletes it.
		if o.Noticed || unreachable && (pool.Spot || !o.Eligible) {
			return r.nodes.Name(m.Node)
		}
	}
	return ""
}

// reclassify attributes a failure that would spend a retry to a reclaim, now or once one shows.
func (r *reclaims) reclassify(g *entry, kind failure.Kind, why string) (failure.Kind, string) {
	if kind.Verdict().Response != failure.Retry {
		return kind, why
	}
	if node := r.takenNode(g.rec.Members); node != "" {
		return failure.NodeReclaimed, reclaimedWhy(node, why)
	}
	onSpot := func(m gang.Member) bool { p := r.env.pools.poolOf(m.Node); return p != nil && p.Spot }
	if slices.ContainsFunc(g.rec.Members, onSpot) {
		r.watch(g)
	}
	return kind, why
}

func reclaimedWhy(node, symptom string) string {
	return clip(fmt.Sprintf("node %s was reclaimed: %s", node, symptom))
}

func (r *reclaims) watch(g *entry) {
	r.recent[g.rec.ID] = recentFailure{g.rec.Attempt, g.rec.Members, r.env.now.Add(reclaimWindow)}
}

// restore resumes the watch after a failover, when the pools of the nodes are not known yet.
func (r *reclaims) restore(g *entry) {
	if g.rec.State == gang.Recovering && r.env.pools.Enabled() {
		r.watch(g)
	}
}

// mayRefund reports whether a gang that is out of retries may yet get one back.
func (r *reclaims) mayRefund(g *entry) bool {
	_, watched := r.recent[g.rec.ID]
	return watched
}

// review refunds the failures that reclaims now explain, and returns the recovering gangs
// that it no longer watches.
func (r *reclaims) review(gangs *gangTable) (decided []*entry) {
	for _, id := range sortedIDs(r.recent) {
		f, g := r.recent[id], gangs.get(id)
		node := r.takenNode(f.members)
		if node == "" && r.env.now.Before(f.until) {
			continue
		}
		delete(r.recent, id)
		if g == nil || g.rec.State.Terminal() {
			continue
		}
		if node != "" {
			r.refund(g, f.attempt, node)
		}
		if g.rec.State == gang.Recovering {
			decided = append(decided, g)
		}
	}
	return decided
}

func (r *reclaims) refund(g *entry, attempt int, node string) {
	i := slices.IndexFunc(g.rec.Attempts, func(a gang.Attempt) bool {
		return a.N == attempt && a.Failure != "" && failure.Kind(a.Failure).Verdict().Response == failure.Retry
	})
	if i < 0 || g.rec.Failures == 0 {
		return // a better explanation has refunded it already
	}
	g.rec.Attempts = slices.Clone(g.rec.Attempts) // statuses share the slice
	a := &g.rec.Attempts[i]
	a.Failure, a.Party, a.Why = string(failure.NodeReclaimed), gang.PartyNode, reclaimedWhy(node, a.Why)
	g.rec.Failures--
	if g.rec.Attempt == attempt && g.rec.State != gang.Stopping {
		g.failure, g.cause, g.rec.Why = failure.NodeReclaimed, causeKnown, a.Why
		g.rest(zeroTime)
	}
	r.env.touch(g)
}

func (c *Core) reviewReclaims() {
	for _, g := range c.reclaims.review(c.gangs) {
		c.leaveRoom(usual)
		c.settle(g)
	}
}

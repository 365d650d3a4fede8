package autoscale

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// reclaimWindow is how long after a failure the loss of a node still explains that failure. The failure comes first:
// a machine that shuts down kills its ranks, and their peers fail, before the machine misses any heartbeat.
const reclaimWindow = 30 * time.Second

// maxFreeCrashes is how many of a gang's nodes may vanish without a spot notice before further losses spend retries.
// A new checkpoint resets the count. The limit is needed because a machine that the program has crashed looks like a
// reclaimed one.
const maxFreeCrashes = 5

// Reclaims keeps spot reclaims and scale-in from spending the retries of gangs.
type Reclaims struct {
	step       *step.Step
	gangs      *gangs.Table
	nodes      *nodes.Registry
	autoscaler *Autoscaler

	// recent holds the failures on spot pools within reclaimWindow.
	recent map[gang.ID]recentFailure
}

type recentFailure struct {
	attempt int
	members gang.Placement
	until   time.Time
	// needsNotice is set once the gang has used up maxFreeCrashes. Only a spot notice then earns a refund.
	needsNotice bool
}

// NewReclaims returns a Reclaims for the pools of scaler.
func NewReclaims(s *step.Step, table *gangs.Table, registry *nodes.Registry, scaler *Autoscaler) *Reclaims {
	return &Reclaims{step: s, gangs: table, nodes: registry, autoscaler: scaler, recent: make(map[gang.ID]recentFailure)}
}

// TakenNode returns the name of a pool node in the placement that is being reclaimed or scaled in, or "".
func (r *Reclaims) TakenNode(members gang.Placement) string {
	if !r.autoscaler.Enabled() {
		return ""
	}
	for _, m := range members {
		pool := r.autoscaler.PoolOf(m.Node)
		o := r.nodes.Observe(m.Node)
		if o.Removed && o.Name == "" && r.nodes.Listed() {
			return m.Node // the node was purged before this leader could learn its pool
		}
		if pool == nil {
			continue
		}
		// A missing connection counts only once the leader has reconciled, because no plugin is connected just after
		// a failover.
		unreachable := o.Down || o.Removed || o.Silent || !o.Connected && r.step.Deciding()
		// An ineligible node may be in a scale-in: the Nomad Autoscaler drains a node, which makes it ineligible, and
		// then deletes it.
		if o.Noticed || unreachable && (pool.Spot || !o.Eligible) {
			return r.nodes.Name(m.Node)
		}
	}
	return ""
}

// Reclassify attributes a failure that would spend a retry to a reclaim, if one explains it. It also watches failures
// on spot nodes, so that Review can refund the retry later. The checkpoint at startupStep does not count as progress.
func (r *Reclaims) Reclassify(g *gangs.Gang, kind failure.Kind, why string, startupStep int) (failure.Kind, string) {
	if kind.Verdict().Response != failure.Retry {
		return kind, why
	}
	onSpot := func(m gang.Member) bool { p := r.autoscaler.PoolOf(m.Node); return p != nil && p.Spot }
	if slices.ContainsFunc(g.Members(), onSpot) {
		r.watch(g, startupStep)
	}
	if node := r.TakenNode(g.Members()); node != "" && (r.hasSpotNotice(g.Members()) || !mayCrashNodes(g, startupStep)) {
		return failure.NodeReclaimed, gangs.ReclaimedWhy(node, why)
	}
	return kind, why
}

func (r *Reclaims) hasSpotNotice(members gang.Placement) bool {
	return slices.ContainsFunc(members, func(m gang.Member) bool { return r.nodes.Observe(m.Node).Noticed })
}

// mayCrashNodes reports whether the gang has lost maxFreeCrashes nodes without a spot notice since its newest
// checkpoint. Its program may then be what crashes them.
func mayCrashNodes(g *gangs.Gang, startupStep int) bool {
	crashes := 0
	saved := g.NewestCheckpoint()
	for _, a := range g.Attempts() {
		if a.Failure == string(failure.NodeReclaimed) && !a.Noticed && (saved == nil || saved.Attempt <= a.N || saved.Step == startupStep) {
			crashes++
		}
	}
	return crashes >= maxFreeCrashes
}

func (r *Reclaims) watch(g *gangs.Gang, startupStep int) {
	r.recent[g.ID()] = recentFailure{g.Attempt(), g.Members(), r.step.Now().Add(reclaimWindow), mayCrashNodes(g, startupStep)}
}

// Restore resumes watching a recovering gang after a failover. It watches every such gang, because the pools of the
// nodes are not known yet.
func (r *Reclaims) Restore(g *gangs.Gang) {
	if g.State() == gang.Recovering && r.autoscaler.Enabled() {
		r.watch(g, 0)
	}
}

// MayRefund reports whether a gang that is out of retries may yet get one back.
func (r *Reclaims) MayRefund(g *gangs.Gang) bool {
	_, watched := r.recent[g.ID()]
	return watched
}

// Review refunds the failures that reclaims now explain, and returns the recovering gangs
// that it no longer watches.
func (r *Reclaims) Review() (decided []*gangs.Gang) {
	for _, id := range step.SortedKeys(r.recent) {
		f := r.recent[id]
		g := r.gangs.Get(id)
		node := r.TakenNode(f.members)
		noticed := r.hasSpotNotice(f.members)
		if f.needsNotice && !noticed {
			node = ""
		}
		if node == "" && r.step.Now().Before(f.until) {
			continue
		}
		delete(r.recent, id)
		if g == nil || g.State().Terminal() {
			continue
		}
		if noticed {
			r.gangs.RecordNotice(g, f.attempt)
		}
		if node != "" {
			r.gangs.Refund(g, f.attempt, node)
		}
		if g.State() == gang.Recovering {
			decided = append(decided, g)
		}
	}
	return decided
}

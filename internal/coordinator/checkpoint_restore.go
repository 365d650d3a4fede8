package coordinator

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// KeeperPrefetched answers a StartRun with Prefetch set.
type KeeperPrefetched struct {
	Keeper
	Run Run
	// Err is empty if the checkpoint is on the node.
	Err string
	// Unusable means that this attempt cannot use the checkpoint; Damaged, that this node finds it missing or corrupt.
	Unusable, Damaged bool
	// BadInput means that the output of a dependency is missing or corrupt.
	BadInput bool
}

func (KeeperPrefetched) input() {}

// prefetchState is how far a lane has come with the checkpoint of its current attempt.
type prefetchState int

const (
	prefetchNone prefetchState = iota
	prefetchOrdered
	prefetchDone
)

func (l *lane) prefetching() bool { return l.prefetch == prefetchOrdered && l.reached < partAccepted }

// awaitsCheckpoint reports whether a launching attempt does not know yet which checkpoint to resume
// from. If it took too old a one, its first commit would delete the newer ones.
func (g *entry) awaitsCheckpoint() bool {
	return g.rec.State == gang.Launching && (g.verification.report != "" || g.rec.Unlisted != 0 && g.rec.Unlisted < g.rec.Attempt)
}

func (g *entry) checkpointWait() string {
	if g.verification.report != "" {
		return "waiting for the leader to verify its checkpoint"
	}
	return "waiting to list its checkpoints in the blob store: " + cmp.Or(g.listing.cause, "no response")
}

// checkpointSettled reports whether the members may start. It fails a gang that was to continue
// another's work, and has no checkpoint left.
func (c *Core) checkpointSettled(g *entry) bool {
	if g.awaitsCheckpoint() {
		return false
	}
	if g.resumeFrom() != "" && g.rec.Newest() == nil {
		c.fail(g, failure.Fatal, cmp.Or(g.rec.CheckpointError, "no usable checkpoint is left, and "+noFreshStart), nil)
		return false
	}
	return true
}

// continueStart follows an answer that a launching attempt awaited.
func (c *Core) continueStart(g *entry) {
	for _, l := range g.lanes { // the checkpoint may have another format now; a keeper is also checked when it connects
		if l.connected() && len(l.lacks(g)) > 0 {
			c.outdatedKeeper(g, l)
			return
		}
	}
	postpone(&g.readyBy, c.now.Add(c.readyTimeout(g)))
	c.startMembers(g)
}

// prefetchAll has all members download the checkpoint and inputs at the same time, so that no rank waits
// for a peer's download in its rendezvous. It reports whether the members can start. A keeper
// without the capability downloads when it is told to run.
func (c *Core) prefetchAll(g *entry) bool {
	if g.resumed == nil && !g.spec.TakesOutputs() {
		return true
	}
	for member, l := range g.lanes {
		started := l.reached >= partAccepted || l.ended == g.run()
		if started || l.prefetch != prefetchNone || !l.capabilities.Has(gang.CapabilityPrefetch) {
			continue
		}
		l.prefetch = prefetchOrdered
		g.readyBy = c.now.Add(g.spec.StallTimeout())
		c.startMember(g, member)
	}
	return !slices.ContainsFunc(g.lanes, (*lane).prefetching)
}

func (c *Core) prefetched(l *lane, in KeeperPrefetched) {
	g := c.gangs.active(in.Run)
	if g == nil || l.laneRun() != in.Run || !l.prefetching() {
		return
	}
	why := fmt.Sprintf("member %d on %s: %s", l.rec.Member, c.nodes.Name(l.rec.Node), in.Err)
	switch {
	case in.Err == "":
		l.prefetch = prefetchDone
		g.readyBy = c.now.Add(g.spec.StallTimeout())
		if !slices.ContainsFunc(g.lanes, (*lane).prefetching) {
			g.readyBy = c.now.Add(c.readyTimeout(g))
			c.startMembers(g)
		}
	case in.BadInput:
		c.fail(g, failure.Fatal, why, l)
	case in.Damaged && g.resumed != nil:
		c.damageReported(g, l, why)
	case in.Unusable && g.resumed != nil:
		c.checkpointRejected(g, l, why)
	default:
		c.fail(g, failure.NotReady, c.downloadError(g, "failed: %s", why), l)
	}
}

// prefetchStalled ends an attempt whose downloads have stopped. The node is avoided only if
// another member's download shows that the blob store works.
func (c *Core) prefetchStalled(g *entry) {
	l := g.lanes[slices.IndexFunc(g.lanes, (*lane).prefetching)]
	if slices.ContainsFunc(g.lanes, func(l *lane) bool { return l.prefetch == prefetchDone }) {
		g.avoid(l.rec.Node)
	}
	c.fail(g, failure.RanksStalled, c.downloadError(g, "on %s made no progress for %s (stall_timeout)", c.nodes.Name(l.rec.Node), g.spec.StallTimeout()), l)
}

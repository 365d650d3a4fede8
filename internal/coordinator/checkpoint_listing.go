package coordinator

import (
	"fmt"
	"time"
)

// listAgain is the pause after a gang's checkpoints could not be listed.
const listAgain = 5 * time.Second

// checkpointListing is the search for checkpoints that the blob store has and the record lacks.
// Commits reach Consul late, so there can be some after a failover or an unacknowledged commit.
type checkpointListing struct {
	pending bool
	cause   string // of the latest failure
	// final is set if it began after the attempt's lanes had closed.
	final bool
}

func (k *checkpointer) lookForSaved(g *entry) {
	g.listing.pending = true
	k.act(FindSaved{g.run()})
}

// holds reports whether a stopped attempt must wait before it is requeued, and starts any missing
// listing. An attempt that resumed from too old a checkpoint would delete the newer ones.
func (k *checkpointer) holds(g *entry) bool {
	if len(g.writing) > 0 && !g.listing.pending && !g.listing.final {
		g.listing.final = true
		k.lookForSaved(g)
	}
	return g.listing.pending || g.damage != nil
}

// checkpointWait says why a stopped attempt is held, unless that is only for a moment.
func (g *entry) checkpointWait() string {
	switch {
	case g.damage != nil:
		return fmt.Sprintf("waiting for the leader to verify the checkpoint at step %d", g.resumed.Step)
	case g.listing.cause != "":
		return "waiting to list its checkpoints in the blob store: " + g.listing.cause
	}
	return ""
}

func (g *entry) needsCheckpoints() bool { return !g.rec.State.Terminal() || g.rec.RetainedUntil != 0 }

func (c *Core) savedFound(in SavedFound) {
	g := c.gangs.ofRun(in.Run)
	if g == nil || !g.needsCheckpoints() {
		return
	}
	if in.Err != nil {
		c.note("failed to list checkpoints; will retry", "gang", in.Run.Gang, "error", in.Err)
		g.listing.pending, g.listing.cause = true, elide(in.Err.Error(), maxCause)
		c.checkpoints.unlisted[g.rec.ID] = c.now.Add(listAgain)
		c.act(Changed{g.rec.ID})
		return
	}
	g.listing.pending, g.listing.cause = false, ""
	c.checkpoints.noteCommitted(g, in.Saved...)
	c.settle(g)
}

// retryListings skips running attempts, which need the result only once they have stopped.
func (k *checkpointer) retryListings() {
	for _, id := range sortedIDs(k.unlisted) {
		switch g := k.gangs.get(id); {
		case g == nil || !g.needsCheckpoints():
			delete(k.unlisted, id)
		case k.gangs.active(g.run()) == nil && !k.now.Before(k.unlisted[id]):
			delete(k.unlisted, id)
			k.lookForSaved(g)
		}
	}
}

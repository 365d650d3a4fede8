package coordinator

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// listAgain is the pause after a gang's checkpoints could not be listed.
const listAgain = 5 * time.Second

// checkpointListing is the search for the checkpoints of Record.Unlisted. Commits reach Consul late,
// so the record can lack some after a failover or an unacknowledged commit.
type checkpointListing struct {
	calls int    // in flight
	cause string // of the latest failure
}

// lookForSaved lists the current attempt, unless that is still waiting for the list of an earlier one.
func (k *checkpointer) lookForSaved(g *entry) {
	delete(k.unlisted, g.rec.ID)
	g.rec.Unlisted = cmp.Or(g.rec.Unlisted, g.rec.Attempt)
	g.listing.calls++
	k.act(FindSaved{Run{g.rec.ID, g.rec.Unlisted}})
}

func (g *entry) needsCheckpoints() bool { return !g.rec.State.Terminal() || g.rec.RetainedUntil != 0 }

func (c *Core) savedFound(in SavedFound) {
	g := c.gangs.get(in.Run.Gang)
	if g == nil || !g.needsCheckpoints() || g.listing.calls == 0 {
		return
	}
	if g.listing.calls--; g.listing.calls > 0 {
		return // a later call may find more
	}
	if in.Err != nil {
		c.note("failed to list checkpoints; will retry", "gang", in.Run.Gang, "error", in.Err)
		g.listing.cause = elide(in.Err.Error(), maxCause)
		c.checkpoints.unlisted[g.rec.ID] = c.now.Add(listAgain)
		c.act(Changed{g.rec.ID})
		return
	}
	waited := g.awaitsCheckpoint()
	g.rec.Unlisted, g.listing.cause = 0, ""
	if g.rec.State != gang.Running { // or a failover would rewrite every running gang
		c.touch(g)
	}
	c.checkpoints.noteCommitted(g, in.Saved...)
	g.rec.ReinstateRejected()
	if waited {
		c.continueStart(g)
	}
}

// retryListings skips running gangs, which need the result only once they have stopped.
func (k *checkpointer) retryListings() {
	for _, id := range sortedIDs(k.unlisted) {
		switch g := k.gangs.get(id); {
		case g == nil || !g.needsCheckpoints():
			delete(k.unlisted, id)
		case g.rec.State != gang.Running && !k.now.Before(k.unlisted[id]):
			k.lookForSaved(g)
		}
	}
}

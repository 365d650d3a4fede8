package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// defaultOutageTimeout applies if Config.BlobOutageTimeout is zero.
	defaultOutageTimeout = time.Hour
	// downloadOutageTimeout is shorter, because a gang that has not run loses nothing by
	// returning to the queue.
	downloadOutageTimeout = 5 * time.Minute
	// maxCause bounds an error that is shown but not stored.
	maxCause = 2000
)

// KeeperStoreWait says that a member waits for the blob store or, with an empty Err, no longer does.
type KeeperStoreWait struct {
	Keeper
	Run Run
	// Result is set for the upload of the result, and unset for downloads before the run.
	Result bool
	// Locked means that it waits for an earlier attempt's lock on the template's checkpoint_dir instead.
	Locked bool
	Err    string
}

func (KeeperStoreWait) input() {}

// storeWait is a member's wait for the blob store. Its keeper repeats it to a new leader.
type storeWait struct {
	cause  string // empty unless it waits now
	since  time.Time
	result bool // its ranks have finished; stays set after the wait
	locked bool
}

func (l *lane) waitsForStore() bool { return l.storeWait.cause != "" && l.reached < partDone }

// waitingForStore returns the first member that waits for the blob store, or nil.
func (g *entry) waitingForStore() *lane {
	if !g.storeOutage {
		return nil
	}
	for _, l := range g.lanes {
		if l.laneRun() == g.run() && l.waitsForStore() {
			return l
		}
	}
	return nil
}

// onlyUploadsLeft reports whether all ranks have finished and an outage has delayed a result.
func (g *entry) onlyUploadsLeft() bool {
	return g.storeOutage && !slices.ContainsFunc(g.lanes, func(l *lane) bool {
		return l.laneRun() == g.run() && l.reached < partDone && !l.storeWait.result
	})
}

func (c *Core) storeWaitChanged(l *lane, in KeeperStoreWait) {
	if l.laneRun() != in.Run {
		return
	}
	g := c.gangs.active(in.Run)
	if g == nil {
		if l.yielding() && in.Result && in.Err != "" { // a yield waits for the upload
			c.endLane(l, l.why)
		}
		return
	}
	if in.Err != "" && l.storeWait.cause == "" {
		l.storeWait.since = c.now
		if l.storeWait.locked = in.Locked; !in.Locked {
			c.health.suspectStore(l.rec.Node)
		}
		c.note("gang is waiting for the blob store", "gang", g.rec.ID, "node", c.nodes.Name(l.rec.Node), "error", elide(in.Err, maxCause))
	}
	l.storeWait.cause, l.storeWait.result, g.storeOutage = elide(in.Err, maxCause), in.Result, true
	postpone(&g.readyBy, c.now.Add(c.readyTimeout(g)))
	if g.onlyUploadsLeft() {
		c.engine.ending(g) // preempting it would discard finished work
	}
	c.act(Changed{g.rec.ID})
}

// storeDeadline limits a wait for the blob store. It reports whether the gang's other
// deadlines are suspended.
func (c *Core) storeDeadline(g *entry) bool {
	if g.awaitsCheckpoint() {
		if c.now.Sub(time.UnixMilli(g.rec.Times.Decided)) >= downloadOutageTimeout {
			c.fail(g, failure.BlobUnavailable, fmt.Sprintf("gave up after %s: %s", downloadOutageTimeout, g.checkpointWait()), nil)
		}
		return true
	}
	l := g.waitingForStore()
	if l == nil {
		return g.onlyUploadsLeft() && g.grace == nil
	}
	kind, limit := failure.ResultLost, cmp.Or(c.cfg.BlobOutageTimeout, defaultOutageTimeout)
	setting := " (blob.outage_timeout)"
	if !l.storeWait.result {
		kind, limit, setting = failure.BlobUnavailable, min(limit, downloadOutageTimeout), ""
	}
	if c.now.Sub(l.storeWait.since) >= limit {
		c.fail(g, kind, fmt.Sprintf("gave up after %s%s: %s", limit, setting, c.describeStoreWait(l)), l)
		return true
	}
	return g.rec.State == gang.Launching || g.onlyUploadsLeft() && g.grace == nil
}

func (c *Core) describeStoreWait(l *lane) string {
	goal := "download its inputs or checkpoint from the blob store"
	if l.storeWait.result {
		goal = "upload its result to the blob store"
	} else if l.storeWait.locked {
		goal = "use its checkpoint_dir"
	}
	return fmt.Sprintf("member %d on %s is waiting to %s: %s", l.rec.Member, c.nodes.Name(l.rec.Node), goal, l.storeWait.cause)
}

// storeWaitDetail says why a placed gang waits for the blob store, or returns "".
func (v View) storeWaitDetail(g *entry) string {
	if g.rec.State == gang.Finishing && g.publication.cause != "" {
		return "waiting to publish the result in the blob store: " + g.publication.cause
	}
	if g.awaitsCheckpoint() && g.listing.cause != "" {
		return g.checkpointWait()
	}
	if l := g.waitingForStore(); l != nil && v.core.gangs.active(g.run()) != nil {
		return v.core.describeStoreWait(l)
	}
	return ""
}

func (v View) storeConditions() []gang.Condition {
	var gangs affected
	var example string
	for _, g := range v.core.gangs.all() {
		if detail := v.storeWaitDetail(g); detail != "" {
			gangs, example = gangs.with(g), cmp.Or(example, detail)
		}
	}
	if gangs.count == 0 {
		return nil
	}
	return []gang.Condition{{
		Where:   "blob",
		Problem: fmt.Sprintf("%s: %s", gangs, example),
		Remedy:  "restore the store, or the node's access to it; the gangs then continue",
	}}
}

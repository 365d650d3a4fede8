package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// A lane is silent while its host misses heartbeats or its keeper has no stream. Silence alone
// makes it suspect. It becomes lost when its gang has stopped on other evidence, or after lost_after.

const (
	// reconnectGrace is the least silence after which a lane is lost. A keeper stops writing to
	// the blob store within this time, so a lost lane cannot disturb its successor.
	reconnectGrace = 3 * time.Second
	// failoverGrace replaces it until a keeper has reached the new leader.
	failoverGrace = 10 * time.Second
	// replayTime lets a keeper that has reconnected report what happened meanwhile.
	replayTime = time.Second
	// maxOutageDelay bounds how long widespread silence postpones lost_after.
	maxOutageDelay = 30 * time.Minute
	// outageCheckInterval is how often the silent nodes are counted.
	outageCheckInterval = time.Second
)

// outageWatch tracks widespread silence, which suggests a fault of the network or of this agent.
type outageWatch struct {
	checkedAt time.Time
	seenAt    time.Time // the last check that found it
}

func (o *outageWatch) active() bool { return !o.seenAt.IsZero() && o.seenAt.Equal(o.checkedAt) }

// inOutage reports whether silence is widespread.
func (c *Core) inOutage() bool {
	if o := &c.outage; c.now.Sub(o.checkedAt) >= outageCheckInterval {
		if o.checkedAt = c.now; c.nodes.WidespreadSilence(c.now.Add(-maxOutageDelay)) {
			o.seenAt = c.now
		}
	}
	return c.outage.active()
}

// lostAfter returns the setting for a gang's next attempt.
func (e *env) lostAfter(g *entry) time.Duration {
	var ofTier time.Duration
	for _, t := range e.cfg.Rules.Tiers {
		if t.Name == g.rec.Tier {
			ofTier = t.LostAfter
		}
	}
	return max(reconnectGrace, cmp.Or(g.spec.LostAfter, ofTier, e.cfg.NodeTimeout, gang.DefaultLostAfter(g.rec.Tier)))
}

// silentSince returns the zero time unless the lane is silent.
func (c *Core) silentSince(l *lane) time.Time {
	since := c.nodes.SilentSince(l.rec.UUIDs)
	if l.rec.Allocation != "" && !l.connected() && (since.IsZero() || l.conn.since.Before(since)) {
		return l.conn.since
	}
	return since
}

// grace is how long the lane may be silent if it has no work to protect.
func (l *lane) grace() time.Duration {
	if l.conn.state == connAwaited {
		return failoverGrace
	}
	return reconnectGrace
}

// suspect reports whether a lane is silent, other than for an ordinary reconnection.
func (c *Core) suspect(l *lane) bool {
	since := c.silentSince(l)
	return !since.IsZero() && (c.nodes.Silent(l.rec.UUIDs) || c.now.Sub(since) >= l.grace())
}

// unfinished reports whether the gang still needs the lane.
func (g *entry) unfinished(l *lane) bool { return l.laneRun() == g.run() && l.reached < partDone }

// suspectMember returns a suspect lane that the gang still needs, or nil.
func (c *Core) suspectMember(g *entry) *lane {
	for _, l := range g.lanes {
		if g.unfinished(l) && c.suspect(l) {
			return l
		}
	}
	return nil
}

// observed reports whether the leader has current reports from any unfinished member. If not,
// the gang may be progressing or done, and no deadline can be applied to it.
func (c *Core) observed(g *entry) bool {
	return slices.ContainsFunc(g.lanes, func(l *lane) bool {
		replaying := l.conn.resumed && c.now.Sub(l.conn.since) < replayTime
		return g.unfinished(l) && !replaying && c.silentSince(l).IsZero()
	})
}

// lostAt returns when a lane that has been silent since the given time is lost, or the zero time.
func (c *Core) lostAt(l *lane, since time.Time) time.Time {
	g := c.gangs.active(l.laneRun())
	switch {
	case c.nodes.Leaving(l.rec.UUIDs):
		return since.Add(l.grace())
	case l.rec.State == gang.LaneIdle && l.rec.Gang == "":
		return zeroTime // it stays warm until lane_idle
	case g == nil || l.rec.Allocation == "" || l.reached >= partDone:
		return since.Add(l.grace())
	}
	limit := l.lostAfter()
	if !l.rec.Autonomous { // it has stopped by then
		limit = min(limit, c.cfg.Lease)
	}
	limit = max(limit, l.grace())
	// Nodes return one by one after an outage, so each gets the full time again.
	from := earliest(latest(since, c.outage.seenAt), since.Add(maxOutageDelay))
	if g.steppedAt.After(since) { // its peers are progressing, so its ranks must be too
		from = latest(from, g.steppedAt.Add(g.pace))
	}
	return from.Add(limit)
}

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }

// silenceDeadline loses a lane that has been silent for too long, and reports whether it did.
func (c *Core) silenceDeadline(l *lane) bool {
	since := c.silentSince(l)
	if since.IsZero() {
		return false
	}
	c.inOutage()
	if at := c.lostAt(l, since); at.IsZero() || c.now.Before(at) {
		return false
	}
	why := c.describeSilence(l)
	if g := c.gangs.active(l.laneRun()); g != nil && l.rec.Allocation == "" {
		c.fail(g, failure.NodeExcluded, fmt.Sprintf("member %d could not start on %s: %s", l.rec.Member, c.nodes.Name(l.rec.Node), why), l)
		return true
	}
	c.loseLane(l, why)
	return true
}

func (c *Core) describeSilence(l *lane) string {
	what := "keeper disconnected"
	if c.nodes.Silent(l.rec.UUIDs) {
		what = "node missed its heartbeats"
	}
	return fmt.Sprintf("%s for %s", what, c.now.Sub(c.silentSince(l)).Round(time.Second))
}

// lossKind attributes the loss of a member. A keeper with a lease stops by itself if gangd is absent.
func (c *Core) lossKind(l *lane) failure.Kind {
	absent := l.conn.state == connAwaited || !l.connected() && c.inOutage()
	if absent && c.lanes.lease(l) > 0 && c.reclaims.takenNode(gang.Placement{{Node: l.rec.Node}}) == "" {
		return failure.LeaderUnavailable
	}
	return failure.NodeLost
}

// blameSilence attributes a failure or a stall of a gang's ranks to a member that is silent.
func (c *Core) blameSilence(g *entry, kind failure.Kind, why string, of *lane) (failure.Kind, string, *lane) {
	if verdict := kind.Verdict(); verdict.Party != gang.PartyGang || verdict.Response != failure.Retry {
		return kind, why, of
	}
	l := c.suspectMember(g)
	if l == nil {
		return kind, why, of
	}
	kind = c.lossKind(l)
	if l.rec.Allocation == "" {
		kind = failure.NodeExcluded
	}
	return kind, fmt.Sprintf("%s; %s", c.describeLoss(l, c.describeSilence(l)), why), l
}

// closeVanished closes the disconnected lanes that a node's driver plugin does not list as live,
// as after a reboot.
func (c *Core) closeVanished(uuids []string, live []gang.LaneID) {
	for _, l := range c.lanes.holding(uuids) {
		if l.conn.state == connAwaited && !c.strays.listed {
			continue // Nomad may know a better reason, such as a drain; the list is repeated
		}
		if l.rec.Allocation != "" && !l.connected() && !slices.Contains(live, l.rec.ID) {
			l.doom()
			c.lost(l, "its processes are gone from the node")
			c.closed(l)
		}
	}
}

// suspectDetail describes a suspect member of a running gang, or returns "".
func (c *Core) suspectDetail(g *entry) string {
	if c.gangs.active(g.run()) == nil {
		return ""
	}
	l := c.suspectMember(g)
	if l == nil {
		return ""
	}
	detail := fmt.Sprintf("member %d on %s is suspect: %s; ", l.rec.Member, c.nodes.Name(l.rec.Node), c.describeSilence(l))
	if c.outage.active() {
		return detail + fmt.Sprintf("many nodes are silent, so a restart is delayed by up to %s", maxOutageDelay)
	}
	left := max(0, c.lostAt(l, c.silentSince(l)).Sub(c.now))
	return detail + fmt.Sprintf("without contact or progress, the gang restarts in %s (lost_after)", left.Round(time.Second))
}

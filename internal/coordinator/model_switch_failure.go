package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// ClassBadModel is a runner's error class for a model that is missing or invalid.
const ClassBadModel = "bad_model"

// switchFailed handles a keeper's report that it could not activate a model.
func (c *Core) switchFailed(l *lane, in KeeperSwitchFailed) {
	if in.Closing {
		l.doom()
	}
	why := fmt.Sprintf("node %s could not switch to model %s: %s: %s", c.nodes.Name(l.rec.Node), l.rec.Model, in.Class, in.Message)
	if l.switching() && l.parking.change.run == in.Run { // otherwise a later order gets its own answer
		l.parking.unseen = nil
		if digest := modelDigest(l.rec.Model, l.rec.Pins); digest != "" && in.Class == weights.ErrorClass {
			c.caches.Tree().Suspect(c.now, l.rec.Node, digest)
		}
		c.measureFailedSwitch(l)
		if g := c.awaitedBy(l); g != nil {
			c.failSwitch(g, l, in, why)
		}
		// If the previous model was evicted, the next report names the one that the keeper woke instead.
		if p := &l.parking; !in.Closing && p.active != "" && (p.target == p.active || slices.Contains(l.parked(), p.active)) {
			c.adoptModel(l, p.active)
		}
	}
	if !in.Closing {
		return
	}
	// The keeper's text is about an earlier gang's model, which may be another tenant's.
	if g := c.awaitedBy(l); g != nil && l.switching() {
		c.fail(g, failure.SwitchFailed, fmt.Sprintf("the lane on %s closed because an earlier model switch failed", c.nodes.Name(l.rec.Node)), l)
	}
	c.closeIdle(l, why)
}

func (c *Core) failSwitch(g *entry, l *lane, in KeeperSwitchFailed, why string) {
	switch {
	case in.Class == weights.ErrorClass && l.rec.Pins != "":
		c.fail(g, failure.WeightsUnusable, why, l)
	case in.Class == ClassBadModel || !in.Closing:
		// A new lane would do no better, and would let any tenant evict the parked models.
		if g.badModel = true; in.Class == ClassBadModel {
			c.invalid(l, "could not load model "+l.rec.Model, why)
		}
		c.unfit(l, why)
	default:
		c.fail(g, failure.SwitchFailed, why, l)
	}
}

// measureFailedSwitch counts a switch at most once.
func (c *Core) measureFailedSwitch(l *lane) {
	s := l.parking.change
	if s.began.IsZero() {
		return
	}
	m := SwitchMeasured{Source: SourceDisk, Failed: true, Took: c.now.Sub(s.began)}
	if s.fromParked {
		m.Source = SourceParked
	}
	s.began = zeroTime
	c.act(m)
}

// blameSwitch acquits a gang whose lane broke while it switched: the gang has not run anything there.
func (c *Core) blameSwitch(g *entry, kind failure.Kind, of *lane) failure.Kind {
	if of == nil || !of.switching() || g.rec.State != gang.Launching || g.badModel || kind != failure.NotReady && kind != failure.RunnerFailed {
		return kind
	}
	of.doom()
	c.measureFailedSwitch(of)
	return failure.SwitchFailed
}

// switchTimedOut ends the start barrier if a lane is still switching, and reports whether it did.
func (c *Core) switchTimedOut(g *entry) bool {
	var late *lane
	for _, l := range g.lanes {
		if l.switching() {
			l.doom()
			c.measureFailedSwitch(l)
			late = l
		}
	}
	if late != nil {
		c.fail(g, failure.SwitchFailed, fmt.Sprintf("member %d on %s did not switch to model %s within %s; if loading takes longer, increase %s",
			late.rec.Member, c.nodes.Name(late.rec.Node), late.rec.Model, c.readyTimeout(g), g.whoseTimeout()), late)
	}
	return late != nil
}

// parkingOOM handles an OOM kill that parked models may have caused, and reports whether it did.
// The next attempt runs without any, so an OOM kill in that one counts as usual.
func (c *Core) parkingOOM(l *lane, in KeeperRankExit) bool {
	g := c.gangs.ofRun(l.laneRun())
	if !in.OOMKilled || !l.holdsOtherModels() || g == nil || g.ranOutOfParkMemory() {
		return false
	}
	why := fmt.Sprintf(`rank %d on %s was OOM-killed while its lane held parked models: increase the template's "memory", or reduce its "park_memory"`, in.Rank, c.nodes.Name(l.rec.Node))
	if c.gangs.active(l.laneRun()) != nil {
		c.fail(g, failure.ParkingOOM, why, l)
	} else if g.cause == causeGuessed {
		c.acquit(g, l, failure.ParkingOOM, why)
	}
	return true
}

// previousFailure is that of the attempt before the present one. It is stored, so it survives a failover.
func (g *entry) previousFailure() failure.Kind {
	for _, a := range slices.Backward(g.rec.Attempts) {
		if a.N < g.rec.Attempt {
			return failure.Kind(a.Failure)
		}
	}
	return ""
}

func (g *entry) ranOutOfParkMemory() bool { return g.previousFailure() == failure.ParkingOOM }

// shuns reports whether a lane could repeat the gang's previous failure, which spent no retry.
func (g *entry) shuns(l *lane) bool {
	switches := l.switching() || l.rec.Model != g.spec.Model
	switch g.previousFailure() {
	case failure.SwitchFailed:
		return switches
	case failure.ParkingOOM:
		return switches || l.holdsOtherModels() || l.parking.hold.unless != ""
	}
	return false
}

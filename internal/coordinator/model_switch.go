package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A switch is level-triggered. The lane's record names the desired model. While a gang waits for the
// lane, the order is repeated whenever the keeper may have missed it. Without a gang, the record
// follows the keeper. The lane stays in state idle throughout.

// maxUnseenSwitches bounds the orders that a lane may be behind.
const maxUnseenSwitches = 16

// modelSwitch is a switch that has not finished.
type modelSwitch struct {
	// run is that of the latest order, or zero if this leader has sent none.
	run     Run
	ranking []string
	// began is zero unless this leader changed the lane's model.
	began      time.Time
	fromParked bool
	// readyBy applies once no gang waits for the lane.
	readyBy time.Time
}

// The values of SwitchMeasured.Source.
const (
	SourceParked = "parked"
	SourceDisk   = "disk"
)

// SwitchMeasured reports the end of a switch. Took is the keeper's own figure if it gave one.
type SwitchMeasured struct {
	measured
	Source string
	Failed bool
	Took   time.Duration
}

func (l *lane) switching() bool { return l.parking.change != nil }

// canSwitchFor reports whether an idle lane of a gang's template differs from it only in the model.
func (l *lane) canSwitchFor(g *entry) bool {
	private := func(r gang.Reuse) bool { return r == gang.ReuseTenant }
	return l.parking.report != nil && len(l.parking.unseen) < maxUnseenSwitches && g.spec.Model != "" && g.spec.Model != l.rec.Model &&
		private(l.rec.Reuse) == private(g.spec.Reuse) &&
		imageDigest(l.rec.Model, l.rec.Pins) == imageDigest(g.spec.Model, g.spec.Pins.Key())
}

// awaitedBy returns the gang that is waiting to start in a lane, or nil.
func (c *Core) awaitedBy(l *lane) *entry {
	g := c.gangs.ofRun(l.laneRun())
	if g == nil || g.rec.State != gang.Launching || l.rec.State != gang.LaneIdle || l.reached >= partAccepted || l.ended == g.run() {
		return nil
	}
	return g
}

// reuseLane gives an idle lane to a member, and switches its model if necessary.
func (c *Core) reuseLane(l *lane, g *entry, member int, d scheduler.Start) {
	previous := l.rec.Model
	c.lanes.take(l, g, member)
	if previous != l.rec.Model {
		l.load = loadTimer{} // that of another model
		inRAM := func(m gang.ParkedModel) bool { return m.Model == l.rec.Model && !m.Loading }
		l.parking.change = &modelSwitch{began: c.now, fromParked: slices.ContainsFunc(l.parking.report.Models, inRAM)}
	}
	if l.switching() {
		c.orderSwitch(g, l, l.ranking(d, member))
	} else if g.ranOutOfParkMemory() {
		c.lanes.reportParked(l) // no preloads
	}
}

// ranking converts a member's entry of Start.Rankings to models.
func (l *lane) ranking(d scheduler.Start, member int) (models []string) {
	if member >= len(d.Rankings) {
		return nil
	}
	for _, key := range d.Rankings[member] {
		if model, ok := l.modelOfKey(key); ok {
			models = append(models, model)
		}
	}
	return models
}

// modelOfKey reports false if the lane cannot switch to a lane key.
func (l *lane) modelOfKey(key string) (string, bool) {
	model := gang.ModelOfLaneKey(key)
	return model, model != "" && l.rec.LaneKeyOf(model) == key
}

// orderSwitch sends or repeats the order. A nil ranking keeps that of an unfinished switch.
func (c *Core) orderSwitch(g *entry, l *lane, ranking []string) {
	if !l.switching() {
		l.parking.change = new(modelSwitch)
	}
	s := l.parking.change
	if ranking != nil {
		s.ranking = ranking
	}
	s.run, s.readyBy = g.run(), c.now.Add(c.readyTimeout(g))
	l.parking.expect(l.rec.Model)
	l.reached, l.prefetch = partAdmitted, prefetchNone
	if !l.rec.Switched {
		l.rec.Switched = true
		c.touch(l)
	}
	c.act(SwitchModel{Run: g.memberRun(l, l.rec.Member), Ranking: s.ranking})
}

// readmitSwitched admits the keeper of a lane that has switched before and runs nothing, and reports
// whether it did. The keeper's state does not tell which model is active.
func (c *Core) readmitSwitched(l *lane, in KeeperAdmit) bool {
	if !l.rec.Switched || l.rec.State != gang.LaneIdle || in.State != KeeperIdle && in.State != KeeperLoading {
		return false
	}
	switch g := c.awaitedBy(l); {
	case l.rec.Gang == "":
		c.act(AdmitLane{To: l.keeper()})
		if !l.switching() {
			l.parking.change = &modelSwitch{readyBy: c.now.Add(c.cfg.ReadyTimeout)}
		}
	case g == nil || len(l.lacks(g)) > 0:
		return false
	case !c.endedInPart(g):
		c.act(AdmitLane{To: l.keeper()})
		l.order = orderNone
		c.orderSwitch(g, l, nil)
	default:
		c.act(AdmitLane{To: l.keeper()})
	}
	return true
}

// modelReady passes a lane through the start barrier only if the right model is active.
func (c *Core) modelReady(l *lane, in KeeperModelReady) {
	l.parking.active = in.Model
	g := c.awaitedBy(l)
	switch {
	case len(l.parking.unseen) > 0:
		return // even for the right model: the keeper is about to leave it
	case in.Model == l.rec.Model:
	case g != nil:
		c.orderSwitch(g, l, nil)
		return
	default:
		c.adoptModel(l, in.Model)
	}
	if in.Model != l.rec.Model {
		return
	}
	if l.switching() {
		c.switched(l, in)
	}
	l.load.stop(c.now)
	c.ready(l)
}

// switched ends a switch, and learns from it.
func (c *Core) switched(l *lane, in KeeperModelReady) {
	s := l.parking.change
	l.parking.change = nil
	m := SwitchMeasured{Source: SourceDisk, Took: c.now.Sub(s.began)}
	switch {
	case in.Wake > 0:
		m.Source, m.Took = SourceParked, in.Wake
		c.estimator.woke(l, in.Wake)
	case in.Load > 0:
		m.Took, l.load = in.Load, loadTimer{took: in.Load}
	case s.began.IsZero():
		return // a replay
	case s.fromParked:
		m.Source = SourceParked
	}
	c.act(m)
}

// adoptModel changes the record of a lane without a gang to the model that its keeper has.
func (c *Core) adoptModel(l *lane, model string) {
	if l.rec.Gang != "" || l.rec.State != gang.LaneIdle || model == l.rec.Model {
		return
	}
	pins, known := c.lanes.pinsOf(l, model)
	if !known {
		c.closeIdle(l, "its keeper reports the unknown model version "+model)
		return
	}
	l.rec.Model, l.rec.Pins, l.rec.Switched, l.load = model, pins.Key(), true, loadTimer{}
	l.parking.change = &modelSwitch{readyBy: c.now.Add(c.cfg.ReadyTimeout)}
	c.touch(l)
	c.lanes.heat(l, l.rec.LaneKey())
}

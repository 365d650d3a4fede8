package coordinator

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// laneParking is what a lane's keeper last reported about its host RAM. It is not stored, because
// keepers repeat the report to a new leader.
type laneParking struct {
	// report is nil unless the lane can switch models.
	report    *gang.Parking
	noPreload bool
	// target is the model of the latest report, and active the one that was last reported as ready.
	target, active string
	// unseen are the models of the switches that no report has shown yet, oldest first.
	// Until it is empty, reports predate the latest order.
	unseen []string
	// change is nil unless the lane is waiting to become ready for the model in its record.
	change *modelSwitch
	hold   preloadHold
	// evicting is true from an order to evict all versions until a report shows fewer models.
	evicting bool
}

// expect notes a switch order. The keeper reports only changes.
func (p *laneParking) expect(model string) {
	last := p.target
	if n := len(p.unseen); n > 0 {
		last = p.unseen[n-1]
	}
	if last != model {
		p.unseen = append(p.unseen, model)
	}
}

// holdsOtherModels reports whether models are parked or loading beside the active one.
func (l *lane) holdsOtherModels() bool {
	return l.parking.report != nil && len(l.parking.report.Models) > 0
}

// parked lists the models beside the active one, including one that is loading.
func (l *lane) parked() (models []string) {
	if l.parking.report != nil {
		for _, m := range l.parking.report.Models {
			models = append(models, m.Model)
		}
	}
	return models
}

func (l *lane) site() gang.Member { return gang.Member{Node: l.rec.Node, GPUs: l.rec.GPUs} }

func (c *Core) observeParking(l *lane, in keeperWord) {
	switch in := in.(type) {
	case KeeperParking:
		c.parkingReported(l, in)
	case KeeperModelReady:
		c.modelReady(l, in)
	case KeeperSwitchFailed:
		c.switchFailed(l, in)
	}
}

// parkingReported stores a report, and reconciles the lane's model with its keeper's.
func (c *Core) parkingReported(l *lane, in KeeperParking) {
	p := &l.parking
	p.evicting = p.evicting && len(in.Parking.Models) >= len(l.parked())
	p.report, p.noPreload, p.target = &in.Parking, in.NoPreload, in.Model
	if slices.Contains(l.parked(), p.hold.unless) {
		p.hold = preloadHold{}
	}
	if len(p.unseen) > 0 && p.unseen[0] == in.Model {
		p.unseen = p.unseen[1:]
	}
	if len(p.unseen) > 0 {
		return // the engine has already accounted for the later order
	}
	switch g := c.awaitedBy(l); {
	case in.Model == l.rec.Model:
		c.lanes.reportParked(l)
	case g == nil:
		c.adoptModel(l, in.Model)
	case !l.switching():
		c.orderSwitch(g, l, nil)
	}
}

// reportParked replaces what the engine assumes about a lane's RAM.
func (p *lanePool) reportParked(l *lane) {
	g := p.gangs.ofRun(l.laneRun())
	if l.parking.report == nil || !p.newestHolder(l) || g != nil && g.spec.LaneKey() != l.rec.LaneKey() {
		return // in the last case the engine knows the lane by its gang's key until detach
	}
	ev := scheduler.Parked{Place: l.site(), Slots: l.parking.report.Slots, NoPreload: !p.mayPreload(l)}
	for _, m := range l.parking.report.Models {
		switch {
		case m.Model == l.rec.Model:
		case m.Loading:
			ev.Loading = l.rec.LaneKeyOf(m.Model)
		default:
			ev.Models = append(ev.Models, l.rec.LaneKeyOf(m.Model))
		}
	}
	p.tellParked(ev)
}

func (p *lanePool) tellParked(ev scheduler.Parked) {
	if err := p.engine.tell(ev); err != nil && !errors.Is(err, scheduler.ErrUnknown) {
		p.fault("report parked models on node %s to scheduler: %w", ev.Place.Node, err)
	}
}

// newestHolder reports whether no later lane runs on any of a lane's GPUs, or is about to.
func (p *lanePool) newestHolder(l *lane) bool {
	return !slices.ContainsFunc(l.rec.UUIDs, func(u string) bool { return p.holder(u) != l })
}

// forgetParked corrects the engine if a new lane replaces one that it may have meant to switch.
func (p *lanePool) forgetParked(l *lane) {
	if slices.ContainsFunc(p.holding(l.rec.UUIDs), func(o *lane) bool { return o.parking.report != nil }) {
		p.cool(l)
		p.heat(l, l.rec.LaneKey())
	}
}

// parkingDeadlines ends a hold on preloads, and closes a lane that hangs in a switch that no gang waits for.
func (c *Core) parkingDeadlines(l *lane) {
	over := func(at time.Time) bool { return !at.IsZero() && c.now.After(at) }
	if over(l.parking.hold.until) {
		l.parking.hold = preloadHold{}
		c.lanes.reportParked(l)
	}
	if l.switching() && l.connected() && over(l.parking.change.readyBy) {
		c.closeIdle(l, "it did not finish switching to model "+l.rec.Model+" in time")
	}
}

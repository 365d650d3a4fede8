package lanes

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// laneParking is what a lane's keeper last reported about its host RAM. It is not stored, because
// keepers repeat the report to a new leader.
type laneParking struct {
	// report is nil unless the lane can switch models.
	report    *gang.Parking
	noPreload bool
	// target is the model in the latest report. active is the model that was last reported as ready.
	target, active string
	// unconfirmed holds the models of the switch orders that no report has reflected yet, oldest first. While it is
	// not empty, reports predate the latest order.
	unconfirmed []string
	// pendingSwitch is nil unless the lane is waiting to become ready for the model in its record.
	pendingSwitch *modelSwitch
	hold          preloadHold
	// evicting is true from an order to evict all parked versions until a report shows fewer models.
	evicting bool
}

// expectSwitch records a switch order in unconfirmed. It skips an order that does not change the model, because the
// keeper reports only changes.
func (p *laneParking) expectSwitch(model string) {
	last := p.target
	if n := len(p.unconfirmed); n > 0 {
		last = p.unconfirmed[n-1]
	}
	if last != model {
		p.unconfirmed = append(p.unconfirmed, model)
	}
}

// HoldsOtherModels reports whether models are parked or loading beside the active one.
func (l *Lane) HoldsOtherModels() bool {
	return l.parking.report != nil && len(l.parking.report.Models) > 0
}

// parkedModels lists the models that the lane holds in addition to the active one, including one that is loading.
func (l *Lane) parkedModels() (models []string) {
	if l.parking.report != nil {
		for _, m := range l.parking.report.Models {
			models = append(models, m.Model)
		}
	}
	return models
}

// ParkingReport returns the keeper's latest parking report, or nil if the lane cannot switch models or is ending.
func (l *Lane) ParkingReport() *gang.Parking {
	if s := l.rec.State; s != gang.LaneOpening && s != gang.LaneIdle && s != gang.LaneBusy {
		return nil
	}
	return l.parking.report
}

// HasParked reports whether a model is ready to be woken in the lane.
func (l *Lane) HasParked(model string) bool {
	p := l.ParkingReport()
	return p != nil && slices.ContainsFunc(p.Models, func(m gang.ParkedModel) bool { return m.Model == model && !m.Loading })
}

// HasParkedVersion is like HasParked, but matches a version by its digest, under any model name.
func (l *Lane) HasParkedVersion(digest string) bool {
	p := l.ParkingReport()
	return p != nil && slices.ContainsFunc(p.Models, func(m gang.ParkedModel) bool { return isVersion(m.Model, digest) && !m.Loading })
}

// reportParked reports a lane's parked models to the engine. The report replaces what the engine has assumed about them.
func (p *Pool) reportParked(l *Lane) {
	g := p.gangOf(l)
	if l.parking.report == nil || !p.isNewestHolder(l) || g != nil && g.Spec().LaneKey() != l.rec.LaneKey() {
		return // if the keys differ, the engine knows the lane by its gang's key until Detach
	}
	ev := scheduler.Parked{Place: l.placement(), Slots: l.parking.report.Slots, NoPreload: !p.mayPreload(l)}
	for _, m := range l.parking.report.Models {
		switch {
		case m.Model == l.rec.Model:
		case m.Loading:
			ev.Loading = l.rec.LaneKeyOf(m.Model)
		default:
			ev.Models = append(ev.Models, l.rec.LaneKeyOf(m.Model))
		}
	}
	p.sendParked(ev)
}

func (p *Pool) sendParked(ev scheduler.Parked) {
	p.engine.ReportIfKnown(ev, "report parked models on node %s to scheduler", ev.Place.Node)
}

// clearParked makes the engine drop the parked models of the lanes that the new lane l replaces. The engine may have
// planned a model switch in one of them.
func (p *Pool) clearParked(l *Lane) {
	if slices.ContainsFunc(p.Holding(l.rec.UUIDs), func(o *Lane) bool { return o.parking.report != nil }) {
		p.ReportCold(l)
		p.reportWarm(l, l.rec.LaneKey())
	}
}

// ObserveParking stores a keeper's report, and reports whether the keeper's model differs from the record's.
func (p *Pool) ObserveParking(l *Lane, in msg.KeeperParking) (differs bool) {
	parking := &l.parking
	parking.evicting = parking.evicting && len(in.Parking.Models) >= len(l.parkedModels())
	parking.report = &in.Parking
	parking.noPreload = in.NoPreload
	parking.target = in.Model
	if slices.Contains(l.parkedModels(), parking.hold.awaitedModel) {
		parking.hold = preloadHold{}
	}
	if len(parking.unconfirmed) > 0 && parking.unconfirmed[0] == in.Model {
		parking.unconfirmed = parking.unconfirmed[1:]
	}
	if len(parking.unconfirmed) > 0 {
		return false // the engine has already accounted for the later order
	}
	if in.Model == l.rec.Model {
		p.reportParked(l)
	}
	return in.Model != l.rec.Model
}

// preloadBackoff is how long a lane gets no preload after one that did not take effect.
const preloadBackoff = 10 * time.Second

// preloadHold keeps the engine from repeating a preload immediately if the keeper's next report lacks the model. That
// report may predate the order, or the model may not fit. Both cases are handled alike.
type preloadHold struct {
	until time.Time
	// awaitedModel ends the hold early when it appears in a report.
	awaitedModel string
}

func (p *Pool) mayPreload(l *Lane) bool {
	g := p.gangOf(l)
	return !l.parking.noPreload && l.parking.hold.until.IsZero() && (g == nil || g.PreviousFailure() != failure.ParkingOOM)
}

// Preload executes the engine's preload decision, or reports to the engine that it had no effect.
func (p *Pool) Preload(d scheduler.Preload) {
	var l *Lane
	if uuids := p.engine.UUIDs(d.Place); len(uuids) > 0 {
		l = p.Holder(uuids[0])
	}
	if l == nil || l.parking.report == nil {
		p.sendParked(scheduler.Parked{Place: d.Place, NoPreload: true})
		return
	}
	order, ok := p.preloadOrder(l, d)
	l.parking.hold = preloadHold{until: p.step.Now().Add(preloadBackoff)}
	if !ok {
		p.reportParked(l)
		return
	}
	l.parking.hold.awaitedModel = order.Model
	p.step.AddAction(order)
	p.step.AddAction(msg.PreloadMeasured{})
}

func (p *Pool) preloadOrder(l *Lane, d scheduler.Preload) (order msg.PreloadModel, ok bool) {
	order.To = l.Keeper()
	order.Model, ok = l.modelOfKey(d.Model)
	if !ok || order.Model == l.rec.Model || !p.Reusable(l) || !p.mayPreload(l) {
		return order, false
	}
	if evict, ok := l.modelOfKey(d.Evict); ok {
		order.Evict = []string{evict}
	}
	order.Pins, ok = p.pinsOf(l, order.Model)
	if !ok {
		return order, false
	}
	digest := ModelDigest(order.Model, order.Pins.Key())
	if digest == "" {
		return order, true // the model is not in the registry, so the runner finds the weights by itself
	}
	state, _ := p.caches.Tree().State(p.step.Now(), l.rec.Node, digest)
	full := slices.ContainsFunc(p.caches.Copies(l.rec.Node), func(c weights.Copy) bool { return c.Fault.Code == weights.CacheFull })
	return order, state == weights.Ready && !full && p.gangs.VersionInUse(order.Model)
}

// evictVersions orders lanes to evict their parked versions, which occupy space in the node's cache. It reports
// whether it sent any order. Each lane gets the order only once, so FreeCache closes a lane that ignores it.
func (p *Pool) evictVersions(lanes []*Lane) (ordered bool) {
	for _, l := range lanes {
		evict := slices.DeleteFunc(l.parkedModels(), func(model string) bool { return gang.ModelName(model) == model })
		if len(evict) > 0 && l.Connected() && !l.parking.evicting {
			l.parking.evicting = true
			l.parking.hold = preloadHold{until: p.step.Now().Add(preloadBackoff)}
			p.step.AddAction(msg.PreloadModel{To: l.Keeper(), Evict: evict})
			ordered = true
		}
	}
	return ordered
}

// FreeCache frees space in the full cache of the host with these GPUs. If its lanes have parked versions, it only
// evicts those. It closes the idle lanes if there is nothing to evict, or if the download fails again after the
// eviction.
func (p *Pool) FreeCache(uuids []string, closeIdle func(l *Lane, why string)) {
	lanes := p.Holding(uuids)
	if p.evictVersions(lanes) {
		return
	}
	for _, l := range lanes {
		if l.rec.Pins != "" || l.parking.evicting {
			closeIdle(l, "its weights must make room for those of a queued gang")
		}
	}
}

// ExpirePreloadHold allows preloads again once the backoff is over.
func (p *Pool) ExpirePreloadHold(l *Lane) {
	if until := l.parking.hold.until; !until.IsZero() && p.step.Now().After(until) {
		l.parking.hold = preloadHold{}
		p.reportParked(l)
	}
}

package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// preloadBackoff is how long a lane gets no preload after one that did not take effect.
const preloadBackoff = 10 * time.Second

// preloadHold keeps the engine from repeating a preload at once. A report that lacks the model may
// have crossed the order, or the model may not fit; both are handled alike.
type preloadHold struct {
	until time.Time
	// unless is the model whose appearance in a report ends the hold early.
	unless string
}

// PreloadMeasured reports that a lane was ordered to load a model in the background.
type PreloadMeasured struct{ measured }

func (p *lanePool) mayPreload(l *lane) bool {
	g := p.gangs.ofRun(l.laneRun())
	return !l.parking.noPreload && l.parking.hold.until.IsZero() && (g == nil || !g.ranOutOfParkMemory())
}

// preload carries out the engine's decision, or tells the engine that it had no effect.
func (p *lanePool) preload(d scheduler.Preload) {
	var l *lane
	if uuids := p.engine.uuids(d.Place); len(uuids) > 0 {
		l = p.holder(uuids[0])
	}
	if l == nil || l.parking.report == nil {
		p.tellParked(scheduler.Parked{Place: d.Place, NoPreload: true})
		return
	}
	order, ok := p.preloadOrder(l, d)
	l.parking.hold = preloadHold{until: p.now.Add(preloadBackoff)}
	if !ok {
		p.reportParked(l)
		return
	}
	l.parking.hold.unless = order.Model
	p.act(order)
	p.act(PreloadMeasured{})
}

func (p *lanePool) preloadOrder(l *lane, d scheduler.Preload) (order PreloadModel, ok bool) {
	order.To = l.keeper()
	if order.Model, ok = l.modelOfKey(d.Model); !ok || order.Model == l.rec.Model || !p.keeps(l) || !p.mayPreload(l) {
		return order, false
	}
	if evict, ok := l.modelOfKey(d.Evict); ok {
		order.Evict = []string{evict}
	}
	if order.Pins, ok = p.pinsOf(l, order.Model); !ok {
		return order, false
	}
	digest := modelDigest(order.Model, order.Pins.Key())
	if digest == "" {
		return order, true // its runner finds the weights by itself
	}
	state, _ := p.caches.Tree().State(p.now, l.rec.Node, digest)
	full := slices.ContainsFunc(p.caches.copies(l.rec.Node), func(c weights.Copy) bool { return c.Fault.Code == weights.CacheFull })
	return order, state == weights.Ready && !full && p.gangs.versionInUse(order.Model)
}

// evictVersions has lanes evict their parked versions, which keep space in the node's cache. It
// reports whether any lane was ordered to. Each gets one chance, so a lane that ignores it is closed.
func (p *lanePool) evictVersions(lanes []*lane) (ordered bool) {
	for _, l := range lanes {
		evict := slices.DeleteFunc(l.parked(), func(model string) bool { return gang.ModelName(model) == model })
		if len(evict) > 0 && l.connected() && !l.parking.evicting {
			l.parking.evicting, l.parking.hold = true, preloadHold{until: p.now.Add(preloadBackoff)}
			p.act(PreloadModel{To: l.keeper(), Evict: evict})
			ordered = true
		}
	}
	return ordered
}

package lanes

import (
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A model switch is level-triggered. The lane's record names the desired model. While a gang waits for the lane, the
// order is repeated whenever the keeper may have missed it. If the lane has no gang, the record is updated to the
// keeper's model instead. The lane stays in the idle state throughout.

// maxUnconfirmedSwitches limits the switch orders that a lane's keeper has not yet reflected in a report.
const maxUnconfirmedSwitches = 16

// modelSwitch is a switch that has not finished.
type modelSwitch struct {
	// run is the run of the latest order, or zero if this leader has sent none.
	run     msg.Run
	ranking []string
	// began is zero unless this leader changed the lane's model.
	began      time.Time
	fromParked bool
	// readyBy is the deadline of the switch once no gang waits for the lane.
	readyBy time.Time
}

func (l *Lane) SwitchingModel() bool { return l.parking.pendingSwitch != nil }

// canSwitchFor reports whether an idle lane can serve a gang by switching models. The caller has checked that the
// lane has the gang's template.
func (l *Lane) canSwitchFor(g Gang) bool {
	private := func(r gang.Reuse) bool { return r == gang.ReuseTenant }
	return l.parking.report != nil && len(l.parking.unconfirmed) < maxUnconfirmedSwitches && g.Spec().Model != "" && g.Spec().Model != l.rec.Model &&
		private(l.rec.Reuse) == private(g.Spec().Reuse) &&
		imageDigest(l.rec.Model, l.rec.Pins) == imageDigest(g.Spec().Model, g.Spec().Pins.Key())
}

// ModelRanking converts a member's entry of Start.Rankings from lane keys to models. The result lists the models worth
// keeping parked, most valuable first.
func (l *Lane) ModelRanking(d scheduler.Start, member int) (models []string) {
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

// modelOfKey returns the model of a lane key. It reports false if the lane cannot switch to that key.
func (l *Lane) modelOfKey(key string) (string, bool) {
	model := gang.ModelOfLaneKey(key)
	return model, model != "" && l.rec.LaneKeyOf(model) == key
}

// OrderSwitch sends or repeats a switch order. A nil ranking keeps the ranking of an unfinished switch.
func (p *Pool) OrderSwitch(l *Lane, run msg.StartRun, ranking []string, timeout time.Duration) {
	if !l.SwitchingModel() {
		l.parking.pendingSwitch = new(modelSwitch)
	}
	s := l.parking.pendingSwitch
	if ranking != nil {
		s.ranking = ranking
	}
	s.run = run.Run
	s.readyBy = p.step.Now().Add(timeout)
	l.parking.expectSwitch(l.rec.Model)
	l.stage = Admitted
	l.prefetch = PrefetchNone
	if !l.rec.Switched {
		p.edit(l).Switched = true
	}
	p.step.AddAction(msg.SwitchModel{Run: run, Ranking: s.ranking})
}

// MarkSwitched records that a model switch has finished, and reports its duration to the metrics.
func (p *Pool) MarkSwitched(l *Lane, in msg.KeeperModelReady) {
	s := l.parking.pendingSwitch
	l.parking.pendingSwitch = nil
	m := msg.SwitchMeasured{Source: msg.SourceDisk, Took: p.step.Now().Sub(s.began)}
	switch {
	case in.Wake > 0:
		m.Source = msg.SourceParked
		m.Took = in.Wake
	case in.Load > 0:
		m.Took = in.Load
		l.load = loadTimer{took: in.Load}
	case s.began.IsZero():
		return // the keeper is repeating its report to a new leader
	case s.fromParked:
		m.Source = msg.SourceParked
	}
	p.step.AddAction(m)
}

// measureFailedSwitch reports a failed switch to the metrics, at most once.
func (p *Pool) measureFailedSwitch(l *Lane) {
	s := l.parking.pendingSwitch
	if s == nil || s.began.IsZero() {
		return
	}
	m := msg.SwitchMeasured{Source: msg.SourceDisk, Failed: true, Took: p.step.Now().Sub(s.began)}
	if s.fromParked {
		m.Source = msg.SourceParked
	}
	s.began = time.Time{}
	p.step.AddAction(m)
}

// AdoptModel changes the lane's record to the model that its keeper has. It reports false if the version of that
// model is unknown.
func (p *Pool) AdoptModel(l *Lane, model string, timeout time.Duration) bool {
	pins, known := p.pinsOf(l, model)
	if known {
		r := p.edit(l)
		r.Model = model
		r.Pins = pins.Key()
		r.Switched = true
		l.load = loadTimer{}
		p.MarkAwaitingModel(l, timeout)
		p.reportWarm(l, r.LaneKey())
	}
	return known
}

// MarkAwaitingModel makes a lane without a gang wait until its keeper reports the model as ready.
func (p *Pool) MarkAwaitingModel(l *Lane, timeout time.Duration) {
	l.parking.pendingSwitch = &modelSwitch{readyBy: p.step.Now().Add(timeout)}
}

// MarkOrderLost records that a reconnected keeper has no order to run.
func (p *Pool) MarkOrderLost(l *Lane) { l.order = OrderNone }

// RecordActiveModel records the keeper's active model. It reports false if a switch order in flight will change the
// model again.
func (p *Pool) RecordActiveModel(l *Lane, model string) bool {
	l.parking.active = model
	return len(l.parking.unconfirmed) == 0
}

// HandleSwitchFailure applies a keeper's report of a failed switch. It returns false if the report is stale, because a
// later order will get its own response.
func (p *Pool) HandleSwitchFailure(l *Lane, in msg.KeeperSwitchFailed) bool {
	if in.Closing {
		p.Retire(l)
	}
	if !l.SwitchingModel() || l.parking.pendingSwitch.run != in.Run {
		return false
	}
	l.parking.unconfirmed = nil
	if digest := ModelDigest(l.rec.Model, l.rec.Pins); digest != "" && in.Class == weights.ErrorClass {
		p.caches.Tree().RequestReverify(p.step.Now(), l.rec.Node, digest)
	}
	p.measureFailedSwitch(l)
	return true
}

// AbortSwitch retires a lane that broke or hung while it switched.
func (p *Pool) AbortSwitch(l *Lane) {
	p.Retire(l)
	p.measureFailedSwitch(l)
}

// FallbackModel returns the model to which the keeper returns after a failed switch. It reports false if that model
// was evicted. The keeper then activates another parked model, and names it in its next report.
func (l *Lane) FallbackModel() (string, bool) {
	p := &l.parking
	return p.active, p.active != "" && (p.target == p.active || slices.Contains(l.parkedModels(), p.active))
}

// SwitchOverdue reports whether a switch has exceeded its timeout.
func (l *Lane) SwitchOverdue(now time.Time) bool {
	return l.SwitchingModel() && l.Connected() && !l.parking.pendingSwitch.readyBy.IsZero() && now.After(l.parking.pendingSwitch.readyBy)
}

// isVersion reports whether a Spec.Model names the version with this digest.
func isVersion(model, digest string) bool {
	_, version := gang.SplitModel(model)
	return version != "" && strings.HasPrefix(digest, version)
}

// ModelDigest returns the model's part of a Pins.Key, which comes first, or "".
func ModelDigest(model, pins string) string {
	if first, _, _ := strings.Cut(pins, "+"); isVersion(model, first) {
		return first
	}
	return ""
}

// imageDigest returns the image's part of a Pins.Key, which follows the model's.
func imageDigest(model, pins string) string {
	return strings.TrimPrefix(pins[len(ModelDigest(model, pins)):], "+")
}

// pinsOf returns the pins that a lane would have with another model, or false if its version is unknown.
func (p *Pool) pinsOf(l *Lane, model string) (pins gang.Pins, known bool) {
	if _, version := gang.SplitModel(model); version != "" {
		digest := p.digestOf(l.rec.Node, model)
		if digest == "" {
			return nil, false
		}
		pins = gang.Pins{{Kind: gang.PinModel, Digest: digest}}
	}
	if image := imageDigest(l.rec.Model, l.rec.Pins); image != "" {
		pins = append(pins, gang.Pin{Kind: gang.PinImage, Digest: image})
	}
	return pins, true
}

// digestOf returns the full digest of a model version, or "". It falls back to the node's cache, because a lane
// outlives the gangs that requested its models.
func (p *Pool) digestOf(node, model string) string {
	if digest := p.gangs.VersionDigest(model); digest != "" {
		return digest
	}
	for _, cached := range p.caches.Copies(node) {
		if isVersion(model, cached.Digest) {
			return cached.Digest
		}
	}
	return ""
}

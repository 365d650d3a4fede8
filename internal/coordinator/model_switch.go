package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// waitingGang returns the gang that is waiting to start in a lane, or nil.
func (ln *launcher) waitingGang(l *lanes.Lane) *gangs.Gang {
	g := ln.gangs.OfRun(l.Run())
	if g == nil || g.State() != gang.Launching || l.State() != gang.LaneIdle || l.Stage() >= lanes.RunAccepted || l.LastRun() == g.Run() {
		return nil
	}
	return g
}

func (ln *launcher) orderSwitch(g *gangs.Gang, l *lanes.Lane, ranking []string) {
	ln.lanes.OrderSwitch(l, g.MemberRun(l, l.Member()), ranking, ln.cfg.readyTimeout(g))
}

// adoptModel updates the record of a lane without a gang to the model that its keeper reports. It closes the lane if
// that version is unknown.
func (ln *launcher) adoptModel(l *lanes.Lane, model string) {
	if l.Gang() != "" || l.State() != gang.LaneIdle || model == l.Model() {
		return
	}
	if !ln.lanes.AdoptModel(l, model, ln.cfg.ReadyTimeout) {
		ln.stopper.closeIdle(l, "its keeper reports the unknown model version "+model)
	}
}

// readmitSwitched admits the keeper of a lane that has switched models before and is not running a gang, and reports
// whether it did. The keeper's state does not show which model is active.
func (ln *launcher) readmitSwitched(l *lanes.Lane, in msg.KeeperAdmit) bool {
	if !l.Switched() || l.State() != gang.LaneIdle || in.State != msg.KeeperIdle && in.State != msg.KeeperLoading {
		return false
	}
	switch g := ln.waitingGang(l); {
	case l.Gang() == "":
		ln.step.AddAction(msg.AdmitLane{To: l.Keeper()})
		if !l.SwitchingModel() {
			ln.lanes.MarkAwaitingModel(l, ln.cfg.ReadyTimeout)
		}
	case g == nil || ln.lanes.KeeperTooOldFor(l, g.ID()):
		return false
	case !ln.requeueIfPartlyRun(g):
		ln.step.AddAction(msg.AdmitLane{To: l.Keeper()})
		ln.lanes.MarkOrderLost(l)
		ln.orderSwitch(g, l, nil)
	default:
		ln.step.AddAction(msg.AdmitLane{To: l.Keeper()})
	}
	return true
}

// handleModelReady passes a lane through the start barrier only if the right model is active.
func (ln *launcher) handleModelReady(l *lanes.Lane, in msg.KeeperModelReady) {
	g := ln.waitingGang(l)
	switch {
	case !ln.lanes.RecordActiveModel(l, in.Model):
		return // even if this is the gang's model, because the keeper is about to switch away from it
	case in.Model == l.Model():
	case g != nil:
		ln.orderSwitch(g, l, nil)
		return
	default:
		ln.adoptModel(l, in.Model)
	}
	if in.Model != l.Model() {
		return
	}
	if l.SwitchingModel() {
		if in.Wake > 0 {
			ln.estimator.RecordWakeTime(l, in.Wake)
		}
		ln.lanes.MarkSwitched(l, in)
	}
	ln.lanes.EndLoad(l)
	ln.handleLaneReady(l)
}

// handleParkingReported stores a keeper's parking report, and reconciles the lane's recorded model with the keeper's.
func (ln *launcher) handleParkingReported(l *lanes.Lane, in msg.KeeperParking) {
	switch g := ln.waitingGang(l); {
	case !ln.lanes.ObserveParking(l, in):
	case g == nil:
		ln.adoptModel(l, in.Model)
	case !l.SwitchingModel():
		ln.orderSwitch(g, l, nil)
	}
}

// handleSwitchFailed handles a keeper's report that it could not activate a model.
func (ln *launcher) handleSwitchFailed(l *lanes.Lane, in msg.KeeperSwitchFailed) {
	why := fmt.Sprintf("node %s could not switch to model %s: %s: %s", ln.nodes.Name(l.Node()), l.Model(), in.Class, in.Message)
	if ln.lanes.HandleSwitchFailure(l, in) {
		if g := ln.waitingGang(l); g != nil {
			ln.failSwitch(g, l, in, why)
		}
		if model, ok := l.FallbackModel(); ok && !in.Closing {
			ln.adoptModel(l, model)
		}
	}
	if !in.Closing {
		return
	}
	// Do not quote the keeper's message: it is about an earlier gang's model, which may belong to another tenant.
	if g := ln.waitingGang(l); g != nil && l.SwitchingModel() {
		ln.stopper.Fail(g, failure.SwitchFailed, fmt.Sprintf("the lane on %s closed because an earlier model switch failed", ln.nodes.Name(l.Node())), l)
	}
	ln.stopper.closeIdle(l, why)
}

func (ln *launcher) failSwitch(g *gangs.Gang, l *lanes.Lane, in msg.KeeperSwitchFailed, why string) {
	switch {
	case in.Class == weights.ErrorClass && l.Pins() != "":
		ln.stopper.Fail(g, failure.WeightsUnusable, why, l)
	case in.Class == msg.ClassBadModel || !in.Closing:
		// Blame the model instead of the lane. A new lane would fail too, and opening one would let any tenant evict
		// the parked models with a broken model.
		ln.gangs.BlameModel(g)
		if in.Class == msg.ClassBadModel {
			ln.stopper.handleTemplateRejected(l, "could not load model "+l.Model(), why)
		}
		ln.stopper.failNotReady(l, why)
	default:
		ln.stopper.Fail(g, failure.SwitchFailed, why, l)
	}
}

// switchTimedOut fails an attempt whose start barrier timed out while a lane was still switching models, and reports
// whether it did.
func (ln *launcher) switchTimedOut(g *gangs.Gang) bool {
	var lateLane *lanes.Lane
	for _, l := range g.Lanes() {
		if l.SwitchingModel() {
			ln.lanes.AbortSwitch(l)
			lateLane = l
		}
	}
	if lateLane != nil {
		ln.stopper.Fail(g, failure.SwitchFailed, fmt.Sprintf("member %d on %s did not switch to model %s within %s; if loading takes longer, increase %s",
			lateLane.Member(), ln.nodes.Name(lateLane.Node()), lateLane.Model(), ln.cfg.readyTimeout(g), g.ReadyTimeoutSetting()), lateLane)
	}
	return lateLane != nil
}

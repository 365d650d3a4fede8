package machine

import (
	"fmt"
	"syscall"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// admitter handles the leader's orders that decide which gang the lane serves: admit, run, cancel and close.
type admitter struct {
	settings  *settings
	clock     *clock
	out       *outbox
	status    *status
	readiness *readiness
	parking   *parking
	transfers *transfers
	closer    *closer
}

// handleAdmitted prepares a new lane, or prepares an idle lane for another gang. If openedFor is nil, the lane
// continues unchanged.
func (a *admitter) handleAdmitted(openedFor *linkpb.Run) {
	switch {
	case openedFor == nil:
	case a.status.isNew():
		a.prepare(openedFor)
	case a.status.isIdle() && AttemptOf(openedFor) != AttemptOf(a.status.preparedFor()):
		a.reuse(openedFor)
	}
}

func (a *admitter) prepare(openedFor *linkpb.Run) {
	a.status.admit(a.clock.Now(), openedFor)
	a.out.emit("Admitted by gangd (lane %s): preparing gang %s%s", a.settings.name, openedFor.GetGang(), describeOwner(openedFor))
	a.out.do(Prepare{For: a.status.preparedFor(), Parking: a.parking.isOffered()})
}

func (a *admitter) reuse(next *linkpb.Run) {
	if !a.status.isVacant() || !fitsAfterReset(a.status.preparedFor(), next) {
		a.closer.fail(closeDetails{reason: "the lane cannot be reused for gang " + next.GetGang()})
		return
	}
	a.status.admit(a.clock.Now(), next)
	a.out.clearRetained()
	a.transfers.clearWait()
	a.out.do(EmitTaskEvent{Message: "Preparing gang " + next.GetGang() + describeOwner(next), Kind: TaskEventIdle})
	a.out.do(Prepare{For: a.status.preparedFor(), AfterReset: true})
}

func (a *admitter) handleRefused(reason string) {
	a.closer.fail(closeDetails{
		outcome: linkpb.Outcome_OUTCOME_CANCELLED,
		reason:  fmt.Sprintf("gangd refused lane %s: %s", a.settings.name, reason),
	})
}

func (a *admitter) timedOut() {
	reason := fmt.Sprintf("gangd did not admit lane %s within %v; no runner was started", a.settings.name, a.settings.admitTimeout)
	a.closer.fail(closeDetails{reason: reason})
}

// beginRun handles the leader's order to run.
func (a *admitter) beginRun(order *linkpb.KeeperOrder, run *linkpb.Run) {
	if AttemptOf(run) == a.status.lastAttempt() && !a.status.isClosing() { // a new leader has repeated the order
		a.out.resend()
		return
	}
	if why := a.runRefusal(run); why != "" {
		a.out.refuse(order, why)
		return
	}
	r := newRun(a.clock.Now(), toProcessRanks(run, a.settings.gpusPerRank), a.settings, a.out)
	a.status.beginRun(r)
	a.out.clearRetained()
	a.transfers.handleRunStart()
	a.parking.clearFailure()
	a.out.do(a.readiness.dispatchAction(r.order))
}

// runRefusal returns why the lane cannot begin a run, or "".
func (a *admitter) runRefusal(run *linkpb.Run) string {
	switch {
	case a.status.isBusy():
		return fmt.Sprintf("the lane is running %v", a.status.current().attempt())
	case !a.status.isIdle() || a.status.isVacant():
		return "the lane is not ready"
	case run.GetGang() == "" || run.GetAttempt() == 0:
		return "the command has no gang and attempt"
	case !a.parking.holdsModel(run):
		return errOtherModel.Error()
	case !a.parking.holdsPins(run):
		return "the lane holds other versions than the gang is pinned to"
	}
	if why := sharingRefusal(a.status.preparedFor(), run); why != "" {
		return why
	}
	if run.GetMember() != 0 && (run.GetMasterAddress() == "" || run.GetMasterPort() == 0) {
		return "the command has no master address, which all members but the first require"
	}
	return worldMismatch(run, a.settings.ranks, a.settings.gpusPerRank)
}

// cancel closes the lane of an attempt, whether or not the attempt has started.
func (a *admitter) cancel(order *linkpb.KeeperOrder, c *linkpb.Cancel) {
	attempt := AttemptOf(c)
	switch {
	case a.status.find(attempt) != nil:
	case a.preparesFor(attempt):
		a.status.adoptCancelled(newCancelledRun(c, a.settings, a.out))
	default:
		a.out.refuse(order, fmt.Sprintf("the lane is not running %v", attempt))
		return
	}
	a.closer.terminate(c.GetReason())
}

// preparesFor reports whether the lane is waiting to start an attempt. A lane that has never run anything is assumed
// to have been opened for that attempt.
func (a *admitter) preparesFor(attempt runner.Attempt) bool {
	if a.status.current() != nil || a.status.isClosing() {
		return false
	}
	if sw, switching := a.parking.orderedSwitch(); switching {
		return sw.For == attempt
	}
	return !a.status.hasRunBefore()
}

func (a *admitter) close(order *linkpb.KeeperOrder, c *linkpb.Close) {
	if a.status.isBusy() {
		a.out.refuse(order, fmt.Sprintf("the lane is running %v; cancel that first", a.status.current().attempt()))
		return
	}
	a.closer.close(closeDetails{reason: "closed by gangd: " + c.GetReason()}, syscall.SIGTERM, a.settings.killGrace)
}

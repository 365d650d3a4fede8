package machine

import (
	"cmp"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// closeCause is the cause of a lane's closing, as reported to the leader.
type closeCause int

const (
	closedByKeeper closeCause = iota // the keeper closes the lane because of an order, a signal or a failure of the run
	closedByNomad
	closedByRunner // the runner failed outside a run
)

// closeDetails holds the reason why a lane closes, and its exit status.
type closeDetails struct {
	cause   closeCause
	outcome linkpb.Outcome // the outcome of the run, if there is one
	reason  string
	exit    lane.Exit
}

// describe returns a description of how the run ended.
func (e *closeDetails) describe() string {
	switch e.outcome {
	case linkpb.Outcome_OUTCOME_CANCELLED:
		return "cancelled: " + e.reason
	case linkpb.Outcome_OUTCOME_TASK_STOPPED:
		return "stopped: " + e.reason
	}
	return "failed: " + e.reason
}

// closer ends the lane's processes, and records why the lane closes.
type closer struct {
	settings *settings
	clock    *clock
	out      *outbox
	status   *status
	parking  *parking

	details *closeDetails // nil until the lane closes
	// inGrace is true between the SIGTERM and the SIGKILL of a cancelled run.
	inGrace bool
	// taskStopped is true once Nomad or a signal has stopped the task.
	taskStopped bool
}

// close ends the lane's processes. The reason of the first call is kept. A later call can only shorten the grace period.
func (c *closer) close(e closeDetails, signal syscall.Signal, grace time.Duration) {
	r := c.status.current()
	if c.status.isPaused() { // the leader deducts the pause from the run time
		c.out.retain(r.pause.report)
	}
	if r != nil && r.isFrozen() { // frozen ranks must never run again
		signal = syscall.SIGKILL
		grace = 0
	}
	if c.details == nil {
		e.reason = Clip(e.reason, MaxMessageBytes)
		if e.cause == closedByRunner { // with any other cause the model is not at fault, and LaneClosed answers an unfinished switch
			c.parking.interruptSwitch(e.reason, e.exit.Code)
		}
		c.details = &e
		c.status.setClosing()
	}
	c.out.do(Terminate{Signal: signal, Grace: grace})
}

// fail kills the lane's processes, and fails its task.
func (c *closer) fail(e closeDetails) {
	e.exit.Message = Clip(e.reason, MaxMessageBytes)
	e.exit.Code = cmp.Or(e.exit.Code, 1)
	c.close(e, syscall.SIGKILL, 0)
}

// failRunner fails a lane whose runner cannot serve gangs.
func (c *closer) failRunner(reason string) {
	c.fail(closeDetails{cause: closedByRunner, reason: reason})
}

// terminate closes the lane of a cancelled run.
func (c *closer) terminate(reason string) {
	e := closeDetails{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: reason}
	grace := c.settings.stopGrace()
	if grace == 0 {
		c.close(e, syscall.SIGKILL, 0)
	} else if c.details == nil { // a repeated order neither signals again nor shortens the grace
		c.inGrace = true
		c.close(e, syscall.SIGTERM, grace)
	}
}

func (c *closer) isInGrace() bool { return c.inGrace }

// endGrace kills the ranks early, when the lease expires.
func (c *closer) endGrace() {
	c.inGrace = false
	c.out.do(Terminate{Signal: syscall.SIGKILL})
}

func (c *closer) handleStopped(e Stopped) {
	c.taskStopped = true
	end := closeDetails{outcome: linkpb.Outcome_OUTCOME_TASK_STOPPED, reason: e.Reason}
	if e.ByNomad {
		end.cause = closedByNomad
	}
	c.close(end, e.Signal, e.Grace)
}

// wasCancelled reports whether the lane closes because gangd has cancelled its run.
func (c *closer) wasCancelled() bool {
	return c.details != nil && c.details.outcome == linkpb.Outcome_OUTCOME_CANCELLED
}

// closesOnRunnerFailure reports whether the lane closes because of its runner, and its task has not been stopped.
func (c *closer) closesOnRunnerFailure() bool {
	return c.details != nil && c.details.cause == closedByRunner && !c.taskStopped
}

// handleProcessesGone reports the lane's end to gangd, once no process is left.
func (c *closer) handleProcessesGone() {
	e := c.details
	if e == nil {
		return
	}
	if r := c.status.current(); r != nil {
		c.out.sendReliably(r.endedReport(e.outcome, e.reason, true, true))
		c.out.emit("Gang %s attempt %d %s", r.order.GetGang(), r.order.GetAttempt(), e.describe())
		c.status.endRun()
	}
	closed := &linkpb.LaneClosed{
		Reason:         e.reason,
		StoppedByNomad: e.cause == closedByNomad,
		RunnerFailed:   e.cause == closedByRunner,
		ExitCode:       int32(e.exit.Code),
	}
	c.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Closed{Closed: closed}})
	c.out.emit("Lane %s closed: %s", c.settings.name, e.reason)
	e.exit.At = c.clock.Now()
	c.out.do(Finish{e.exit})
}

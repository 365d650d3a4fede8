package machine

import (
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/savesignal"
)

// checkpointer handles the leader's orders to save and commit, and tracks the resulting uploads.
type checkpointer struct {
	settings  *settings
	clock     *clock
	out       *outbox
	status    *status
	contact   *contact.Contact
	readiness *readiness
	finisher  *finisher
}

// save handles an order to save. It ignores an order that it cannot execute; outbox.refuse explains why.
func (c *checkpointer) save(order *linkpb.Save) {
	r := c.status.findLive(AttemptOf(order))
	if r == nil || !r.isInProgress() || r.worker.hasFailure() {
		return
	}
	if c.settings.resident {
		r.saves.request(order)
	} else {
		c.saveBySignal(r, order)
	}
}

func (c *checkpointer) saveBySignal(r *run, order *linkpb.Save) {
	term := c.contact.Term().Fence
	switch r.signals.Classify(order, term, r.saves.isPending()) {
	case savesignal.Collect:
		r.signals.Begin(order, term)
		r.saves.collect(collectAction(r, order))
	case savesignal.Release:
		r.signals.MarkSaveWritten(c.clock.Now())
		c.out.do(Release{Version: order.GetVersion(), Local: order.GetLocal(), Model: c.readiness.modelDigest()})
	case savesignal.Repeat:
		r.saves.repeatResponse()
	}
}

func collectAction(r *run, order *linkpb.Save) Collect {
	action := Collect{
		Run:           r.order,
		Step:          int(order.GetAtStep()),
		Round:         r.signals.Round(),
		Withheld:      order.GetWithheldSignals(),
		SelfSaving:    order.GetSelfSaving(),
		Last:          order.GetHold(),
		Passive:       order.GetPassive(),
		CommittedStep: int(order.GetCommittedStep()),
	}
	action.Signal, action.Fallback = r.signals.Signals()
	return action
}

// shardWritten handles a shard that a rank has written. A shard without a path means that the order came too late. An
// error means that the rank has violated the protocol.
func (c *checkpointer) shardWritten(r *run, local int, shard runner.Checkpoint) error {
	switch {
	case shard.Path == "":
		c.out.send(r.saves.missedReport(shard.I))
		return nil
	case !r.isInProgress(): // the shard will be in no checkpoint, and is removed with the run's files
		return nil
	}
	return r.saves.upload(local, shard)
}

func awaitsSave(r *run, step, round int) bool {
	return r.saves.awaits(step) && r.signals.Round() == round
}

func (c *checkpointer) handleSaveObserved(e SaveObserved) {
	r := c.status.find(e.Attempt)
	if r == nil || !awaitsSave(r, e.Step, e.Round) {
		return
	}
	if !e.Signalled {
		r.signals.MarkNotSent()
	}
	observed := &linkpb.SaveStatus{
		Gang:       e.Attempt.Gang,
		Attempt:    uint32(e.Attempt.Number),
		Step:       uint32(e.Step),
		Waiting:    Clip(e.Waiting, MaxMessageBytes),
		Written:    e.Written,
		Exited:     e.Exited,
		Idle:       e.Idle,
		Signalled:  e.Signalled,
		HasHandler: e.HasHandler,
		Unhandled:  Clip(e.Unhandled, MaxMessageBytes),
		Evidence:   e.Evidence,
		Version:    e.Version,
		Unanswered: e.Unanswered,
		Crash:      e.Crash,
		Warning:    Clip(e.Warning, MaxMessageBytes),
	}
	if !e.SettledAt.IsZero() {
		observed.SettledMillis = uint64(max(0, c.clock.Now().Sub(e.SettledAt).Milliseconds()))
	}
	r.saves.respondWith(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_SaveStatus{SaveStatus: observed}})
}

func (c *checkpointer) handleUploaded(e Uploaded) {
	r := c.status.find(e.Attempt)
	if r == nil {
		return
	}
	programEnded := !c.settings.resident && (r.hasAllResults() || c.status.isClosing())
	if awaitsSave(r, e.Step, e.Round) && !r.isAborting() && !programEnded {
		c.recordShard(r, e)
	}
	r.saves.recordUploadEnd()
	c.finisher.advance(r)
}

// recordShard reports the save once the shards of all ranks are durable, or one has failed.
func (c *checkpointer) recordShard(r *run, e Uploaded) {
	if e.Unsignalled {
		r.signals.MarkNotSent()
	}
	if e.Err != nil && r.hasAllResults() { // the keeper cancelled the upload when the ranks finished
		r.saves.miss()
		return
	}
	if e.Err != nil {
		r.saves.fail(e.Err)
		return
	}
	if !r.saves.addShard(e.Local, e.Shard) {
		return
	}
	if e.OnNode {
		r.saves.succeedLocally()
	} else {
		r.saves.succeed(c.readiness.modelDigest())
	}
}

// commit handles an order to commit. Like save, it ignores an order that it cannot execute.
func (c *checkpointer) commit(order *linkpb.Commit) {
	r := c.status.findLive(AttemptOf(order))
	if r != nil && !r.isAborting() && !r.hasAllResults() {
		r.saves.commit(order)
	}
}

func (c *checkpointer) handleCommitted(e Committed) {
	if r := c.status.find(e.Attempt); r != nil {
		r.saves.recordCommitEnd(e.Step, e.Err)
		c.finisher.advance(r)
	}
}

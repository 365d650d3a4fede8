package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/mailbox"
)

// maxGroupSize limits how much is committed together, counted as the number of effects plus the number of their
// batches. A limit is needed because no reply is sent until the whole group is committed.
const maxGroupSize = 256

// lingerTime is how long non-urgent effects are delayed, so that more of them share one transaction. A gang's record
// changes five times in its life, and a transaction's overhead costs Consul more than its contents.
const lingerTime = 20 * time.Millisecond

// commitEvery is the minimum time between the starts of two commits, unless a group is full. Without it, Consul and
// the agent use a quarter more CPU at 140 submissions a second, and the slowest submissions take longer. At low load,
// it adds no delay.
const commitEvery = 15 * time.Millisecond

// writer commits the batches of effects, and then performs their actions, in order. Slow calls run in the background.
// The calls for one lane or gang run sequentially.
type writer struct {
	loop       *Loop
	term       *term
	leadership Term
	nomadSlots chan struct{} // a semaphore with maxCalls slots, as is blobSlots
	blobSlots  chan struct{}
	// archiveSlots is separate from blobSlots, so that results do not queue behind the archiving of a bulk cancellation.
	archiveSlots chan struct{}
	// warmupSlots is separate too, because the submission of a warm-up may wait for an image's conversion.
	warmupSlots chan struct{}
	// verifySlots has few slots, because each call reads a whole checkpoint.
	verifySlots chan struct{}
	calls       sync.WaitGroup
	nextCommit  time.Time // the earliest start of the next commit

	mu        sync.Mutex
	lastCalls map[callKey]*call
}

func newWriter(l *Loop, t *term, leadership Term) *writer {
	return &writer{
		loop: l, term: t, leadership: leadership, lastCalls: make(map[callKey]*call),
		nomadSlots: make(chan struct{}, maxCalls), blobSlots: make(chan struct{}, maxCalls), archiveSlots: make(chan struct{}, maxCalls),
		warmupSlots: make(chan struct{}, maxCalls), verifySlots: make(chan struct{}, maxVerifies),
	}
}

// run writes until the term ends, or until Commit fails, which ends the term. It then fails the pending requests, and
// waits for the calls in progress to return.
func (w *writer) run(effects <-chan msg.Effects) {
	w.term.end(w.writeAll(effects))
	w.term.replies.Close(errTermEnded)
	w.calls.Wait()
}

func (w *writer) writeAll(effects <-chan msg.Effects) error {
	for {
		select {
		case first := <-effects:
			group := w.gather(first, effects)
			// Once the term has ended, the loop drops effects. Later effects must not be written without the dropped ones.
			if w.term.ctx.Err() != nil {
				return context.Cause(w.term.ctx)
			}
			if err := w.write(group); err != nil {
				return err
			}
		case <-w.term.ctx.Done():
			return context.Cause(w.term.ctx)
		}
	}
}

// gather returns first and the effects already queued behind it, so that one transaction serves many. If the group
// has writes, gather also waits for more effects: until the next commit may start if any effect is urgent, and
// otherwise for lingerTime.
func (w *writer) gather(first msg.Effects, effects <-chan msg.Effects) []msg.Effects {
	group := []msg.Effects{first}
	urgent := isUrgent(first)
	lingerUntil := time.Now().Add(lingerTime)
	for size := 1 + len(first.Batches); size < maxGroupSize; {
		until := lingerUntil
		switch {
		case !slices.ContainsFunc(group, needsCommit):
			until = time.Time{}
		case urgent:
			until = w.nextCommit
		}
		next, more := w.await(effects, until)
		if !more {
			return group
		}
		group = append(group, next)
		urgent = urgent || isUrgent(next)
		size += 1 + len(next.Batches)
	}
	return group
}

// await returns the next effects, if they are already queued or arrive by the deadline.
func (w *writer) await(effects <-chan msg.Effects, deadline time.Time) (next msg.Effects, found bool) {
	select {
	case next = <-effects:
		return next, true
	default:
	}
	wait := time.Until(deadline)
	if wait <= 0 {
		return next, false
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case next = <-effects:
		return next, true
	case <-timer.C:
	case <-w.term.ctx.Done():
	}
	return next, false
}

// isUrgent reports whether anything is waiting for the effects: a caller, or a lane whose GPUs are idle or needed for
// another gang. A periodic checkpoint, a result's manifest or a purge can be 20 ms late without harm.
func isUrgent(e msg.Effects) bool {
	return slices.ContainsFunc(e.Actions, func(a msg.Action) bool {
		switch a := a.(type) {
		case msg.SaveRun:
			return a.Hold
		case msg.Answer, msg.QueryResult, msg.OpenLane, msg.AdmitLane, msg.RefuseLane, msg.StartRun, msg.SwitchModel, msg.YieldRun, msg.CancelRun, msg.CloseLane:
			return true
		}
		return false
	})
}

func (w *writer) write(group []msg.Effects) error {
	var batches []gang.Batch
	for _, e := range group {
		batches = append(batches, e.Batches...)
	}
	if slices.ContainsFunc(group, needsCommit) {
		w.term.timelines.endAnswered("batch", group...)
		started := time.Now()
		w.nextCommit = started.Add(commitEvery)
		committed, err := w.leadership.Commit(w.term.ctx, batches)
		if err != nil {
			w.replyAfterFailure(group, committed)
			return fmt.Errorf("write %d batches to Consul: %w", len(batches), err)
		}
		w.loop.cfg.Metrics.recordCommit(len(batches), time.Since(started))
		w.term.timelines.endAnswered("commit", group...)
	}
	for _, e := range group {
		for _, a := range e.Actions {
			w.perform(a)
		}
	}
	return nil
}

// needsCommit reports whether effects need a transaction.
func needsCommit(e msg.Effects) bool { return len(e.Batches) > 0 || needsLock(e) }

// needsLock reports whether the effects delete or publish something based on the core's state, or return a query
// result on which a caller may base a deletion. The lock must then be confirmed, even if there is nothing to write.
// An agent that was suspended for a while would otherwise treat the next leader's lanes as strays, treat live gangs
// as long ended, and retry publications that the next leader has abandoned.
func needsLock(e msg.Effects) bool {
	return slices.ContainsFunc(e.Actions, func(a msg.Action) bool {
		switch a.(type) {
		case msg.PurgeLane, msg.Publish, msg.DropSaved:
			return true
		case msg.RefuseLane: // a new keeper has seen no term yet, so it would obey the refusal of a deposed leader
			return true
		}
		return authorizesDeletion(a)
	})
}

// authorizesDeletion reports whether the action is a query result on which a caller may base a deletion.
func authorizesDeletion(a msg.Action) bool {
	result, _ := a.(msg.QueryResult)
	switch value := result.Value.(type) {
	case coordinator.Census, ganginfo.References, ganginfo.EndedGangs, inheritedAnswer:
		return true
	case poolsAnswer:
		return len(value.pools.Pools) > 0
	}
	return false
}

// replyAfterFailure replies to the requests of a group whose commit failed. committed is the number of leading
// batches that are durable, and their requests get normal replies. A later request that had writes gets
// errOutcomeUnknown.
func (w *writer) replyAfterFailure(group []msg.Effects, committed int) {
	for _, e := range group {
		committed -= len(e.Batches)
		for _, a := range e.Actions {
			switch a := a.(type) {
			case msg.Answer:
				if committed >= 0 {
					w.term.replies.Deliver(a.Reply, a)
				} else if len(e.Batches) > 0 {
					w.term.replies.Deliver(a.Reply, errOutcomeUnknown)
				}
			case msg.QueryResult:
				if committed >= 0 && !authorizesDeletion(a) {
					w.term.replies.Deliver(a.Reply, a.Value)
				}
			}
		}
	}
}

// perform executes an action: it sends an order, reply or notification, or starts a call.
func (w *writer) perform(a msg.Action) {
	log := w.loop.cfg.Log
	switch a := a.(type) {
	case msg.AdmitLane, msg.RefuseLane, msg.StartRun, msg.SaveRun, msg.CommitRun, msg.CompleteRun, msg.YieldRun, msg.CancelRun, msg.CloseLane,
		msg.SwitchModel, msg.PreloadModel:
		if !w.loop.cfg.Nodes.Order(a) {
			log.Debug("keeper is disconnected; its state will be reconciled on reconnect", "order", fmt.Sprintf("%T", a))
		}
	case msg.OrderDownloads:
		w.loop.cfg.Nodes.Order(a) // if the order is lost, the next report causes another
	case msg.CheckNode:
		w.loop.cfg.Nodes.Order(a) // if the request is lost, the check times out
	case msg.Answer:
		if errors.Is(a.Err, gang.ErrOverloaded) {
			w.term.countFull("gangs")
		}
		w.term.replies.Deliver(a.Reply, a)
	case msg.QueryResult:
		w.term.replies.Deliver(a.Reply, a.Value)
	case msg.Changed:
		w.loop.watchers.Notify(a.ID)
		w.loop.cfg.Changed(a.ID)
	case msg.EndingRecorded:
		mailbox.Notify(w.term.endings)
	case msg.Fault:
		w.loop.cfg.Metrics.faults.Inc()
		log.Error("internal error", "error", a.Err)
	case msg.Measurement:
		w.loop.cfg.Metrics.record(a)
	case msg.Log:
		log.Info(a.Text, a.Args...)
	default:
		w.callFor(a)
	}
}

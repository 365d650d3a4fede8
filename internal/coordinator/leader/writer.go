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
	"github.com/gangd/gangd/internal/mailbox"
)

// maxGroup bounds how many effects, and how many batches of them, are committed together:
// nobody is answered before all are.
const maxGroup = 256

// linger is how long effects for which nobody waits are held back, so that one transaction takes more
// of them: a gang's record changes five times in its life, and a transaction costs Consul more than what
// is in it.
const linger = 20 * time.Millisecond

// commitEvery is the least time from the beginning of one commit to that of the next, unless a group is full:
// with more of them Consul and the agent need a quarter more of the processor at 140 submissions a second,
// and the slowest submissions take longer. Where few come it costs nobody anything.
const commitEvery = 15 * time.Millisecond

// writer makes effects durable, and does what follows, in order. Calls that
// take time run beside it; those of one lane, or gang, run one after another.
type writer struct {
	loop  *Loop
	term  *term
	held  Term
	nomad chan struct{} // has room for maxCalls, as blobs has
	blobs chan struct{}
	// archive has its own slots, so that results do not queue behind a bulk cancellation.
	archive chan struct{}
	// warmups has its own too, because a submission may wait for an image's conversion.
	warmups chan struct{}
	// verifies has few slots, because each call reads a whole checkpoint.
	verifies chan struct{}
	calls    sync.WaitGroup
	next     time.Time // when the next commit may begin

	mu   sync.Mutex
	last map[callKey]*call
}

func newWriter(l *Loop, t *term, held Term) *writer {
	return &writer{
		loop: l, term: t, held: held, last: make(map[callKey]*call),
		nomad: make(chan struct{}, maxCalls), blobs: make(chan struct{}, maxCalls), archive: make(chan struct{}, maxCalls),
		warmups: make(chan struct{}, maxCalls), verifies: make(chan struct{}, maxVerifies),
	}
}

// run writes until the term ends, or Commit fails, which ends it. From then on
// nobody is answered; calls under way may take until they notice.
func (w *writer) run(effects <-chan msg.Effects) {
	w.term.end(w.writeAll(effects))
	w.term.replies.Abandon(errTermEnded)
	w.calls.Wait()
}

func (w *writer) writeAll(effects <-chan msg.Effects) error {
	for {
		select {
		case first := <-effects:
			group := w.gather(first, effects)
			// Once the term has ended the loop drops effects. What came after one
			// of them must not be written without it.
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

// gather takes what waits already, so that one transaction serves many, and what comes until the next
// commit may begin, or, if nobody waits for any of it, for linger.
func (w *writer) gather(first msg.Effects, effects <-chan msg.Effects) []msg.Effects {
	group := []msg.Effects{first}
	pressing := presses(first)
	lingers := time.Now().Add(linger)
	for n := 1 + len(first.Batches); n < maxGroup; {
		until := lingers
		switch {
		case !slices.ContainsFunc(group, writes):
			until = time.Time{}
		case pressing:
			until = w.next
		}
		next, more := w.await(effects, until)
		if !more {
			return group
		}
		group = append(group, next)
		pressing = pressing || presses(next)
		n += 1 + len(next.Batches)
	}
	return group
}

// await takes what waits already, or comes by then.
func (w *writer) await(effects <-chan msg.Effects, then time.Time) (next msg.Effects, found bool) {
	select {
	case next = <-effects:
		return next, true
	default:
	}
	wait := time.Until(then)
	if wait <= 0 {
		return next, false
	}
	late := time.NewTimer(wait)
	defer late.Stop()
	select {
	case next = <-effects:
		return next, true
	case <-late.C:
	case <-w.term.ctx.Done():
	}
	return next, false
}

// presses reports whether somebody waits for effects: who asked, or a lane whose GPUs are idle, or are
// wanted for another gang. Nobody minds if a checkpoint of a gang that runs on, a result's manifest or
// a purge comes 20 ms later.
func presses(e msg.Effects) bool {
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
	if slices.ContainsFunc(group, writes) {
		w.term.timelines.endAnswered("batch", group...)
		began := time.Now()
		w.next = began.Add(commitEvery)
		committed, err := w.held.Commit(w.term.ctx, batches)
		if err != nil {
			w.answer(group, committed)
			return fmt.Errorf("write %d batches to Consul: %w", len(batches), err)
		}
		w.loop.cfg.Metrics.committed(len(batches), time.Since(began))
		w.term.timelines.endAnswered("commit", group...)
	}
	for _, e := range group {
		for _, a := range e.Actions {
			w.do(a)
		}
	}
	return nil
}

// writes reports whether effects take a transaction.
func writes(e msg.Effects) bool { return len(e.Batches) > 0 || needsLock(e) }

// needsLock reports whether something is to be removed or published by what the core knows, or
// a census given by which somebody may do that. It needs the lock, also where nothing is written
// for it: an agent that was stopped for a while takes the lanes of the next leader for strays,
// gangs that live again for ones that have ended long since, and tries again to publish what
// the next leader has given up.
func needsLock(e msg.Effects) bool {
	return slices.ContainsFunc(e.Actions, func(a msg.Action) bool {
		switch a.(type) {
		case msg.PurgeLane, msg.Publish, msg.DropSaved:
			return true
		case msg.RefuseLane: // a new keeper has seen no term, so it cannot tell that this one is stale
			return true
		}
		return isCensus(a)
	})
}

// isCensus reports whether the action answers a query on which something may be removed.
func isCensus(a msg.Action) bool {
	d, _ := a.(msg.QueryResult)
	switch value := d.Value.(type) {
	case coordinator.Census, gang.References, gang.EndedGangs, inheritedAnswer:
		return true
	case poolsAnswer:
		return len(value.pools.Pools) > 0
	}
	return false
}

// answer tells those who wait for a group whose commit failed what is known. What
// the first committed batches made is durable, and answered as ever. What came
// after them may be durable or not, where it was to be written at all.
func (w *writer) answer(group []msg.Effects, committed int) {
	for _, e := range group {
		committed -= len(e.Batches)
		for _, a := range e.Actions {
			switch a := a.(type) {
			case msg.Answer:
				if committed >= 0 {
					w.term.replies.Give(a.Reply, a)
				} else if len(e.Batches) > 0 {
					w.term.replies.Give(a.Reply, errUndecided)
				}
			case msg.QueryResult:
				if committed >= 0 && !isCensus(a) {
					w.term.replies.Give(a.Reply, a.Value)
				}
			}
		}
	}
}

// do carries out an action: it tells who is to know, or begins a call.
func (w *writer) do(a msg.Action) {
	log := w.loop.cfg.Log
	switch a := a.(type) {
	case msg.AdmitLane, msg.RefuseLane, msg.StartRun, msg.SaveRun, msg.CommitRun, msg.CompleteRun, msg.YieldRun, msg.CancelRun, msg.CloseLane,
		msg.SwitchModel, msg.PreloadModel:
		if !w.loop.cfg.Nodes.Order(a) {
			log.Debug("keeper is disconnected; its state will be reconciled on reconnect", "order", fmt.Sprintf("%T", a))
		}
	case msg.OrderDownloads:
		w.loop.cfg.Nodes.Order(a) // if it is lost, the next report causes another
	case msg.CheckNode:
		w.loop.cfg.Nodes.Order(a) // if it is lost, it times out
	case msg.Answer:
		if errors.Is(a.Err, gang.ErrOverloaded) {
			w.term.full("gangs")
		}
		w.term.replies.Give(a.Reply, a)
	case msg.QueryResult:
		w.term.replies.Give(a.Reply, a.Value)
	case msg.Changed:
		w.loop.watchers.Poke(a.ID)
		w.loop.cfg.Changed(a.ID)
	case msg.EndingRecorded:
		mailbox.Notify(w.term.endings)
	case msg.Fault:
		w.loop.cfg.Metrics.faults.Inc()
		log.Error("internal error", "error", a.Err)
	case msg.Measurement:
		w.loop.cfg.Metrics.record(a)
	case msg.Note:
		log.Info(a.Text, a.Args...)
	default:
		w.callFor(a)
	}
}

package simtest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul"
)

// The limits of the coordinator's writer, and of commits in package consul.
const (
	maxGroup    = 256
	commitLimit = 10 * time.Second
	callTries   = 4
	callPause   = 250 * time.Millisecond
)

// writer commits effects and then performs their actions, in order. It mirrors the writer of package leader, but does
// not delay effects to group them.
type writer struct {
	*term
	waiting []msg.Effects
	busy    bool
	// calls holds the queued Nomad and blob store calls, keyed by lane or gang. Calls with the same key run sequentially.
	calls map[string][]*serviceCall
}

func (wr *writer) enqueue(out msg.Effects) {
	if wr.over || len(out.Batches)+len(out.Actions) == 0 {
		return
	}
	wr.waiting = append(wr.waiting, out)
	if !wr.busy {
		wr.busy = true
		wr.after(20*time.Microsecond, wr.commitNext)
	}
}

// commitNext commits the waiting effects as one group, and then performs their actions.
func (wr *writer) commitNext() {
	if wr.over || len(wr.waiting) == 0 {
		wr.busy = false
		return
	}
	n := min(len(wr.waiting), maxGroup)
	group := wr.waiting[:n:n]
	wr.waiting = wr.waiting[n:]
	var batches []gang.Batch
	for _, e := range group {
		batches = append(batches, e.Batches...)
	}
	act := func() {
		for _, e := range group {
			for _, a := range e.Actions {
				if wr.w.maybeCrash(wr.agent) {
					return
				}
				wr.perform(a)
			}
		}
		wr.commitNext()
	}
	if len(batches) == 0 && slices.ContainsFunc(group, needsLock) {
		wr.confirm(wr.w.now.Add(commitLimit), retryMin, act)
		return
	}
	wr.commit(batches, 0, act)
}

// needsLock reports whether the effects require a leadership check even without a write. An agent that was paused
// would otherwise purge the next leader's lanes as orphans, or retry actions that the next leader has abandoned.
func needsLock(e msg.Effects) bool {
	return slices.ContainsFunc(e.Actions, func(a msg.Action) bool {
		switch a.(type) {
		case msg.PurgeLane, msg.Publish, msg.DropSaved:
			return true
		}
		return false
	})
}

// confirm checks that this agent is still the leader.
func (wr *writer) confirm(deadline time.Time, wait time.Duration, then func()) {
	call(wr.w, wr.agent, atConsul, func() (*api.TxnResponse, error) { return wr.w.store.transact(wr.chain.LeadershipCheck()) }, func(response *api.TxnResponse, err error) {
		switch {
		case err == nil && len(response.Errors) == 0:
			then()
		case err == nil:
			wr.refused(response)
		case wr.w.now.After(deadline) || wr.over:
			wr.end(fmt.Errorf("it is unknown whether this agent leads: %w", err))
		default:
			wr.after(wait, func() { wr.confirm(deadline, min(2*wait, retryMax), then) })
		}
	})
}

// commit writes batches[first:], in as many transactions as necessary.
func (wr *writer) commit(batches []gang.Batch, first int, then func()) {
	if first == len(batches) {
		then()
		return
	}
	p, err := consul.Pack(batches, first)
	wr.w.must(err)
	if len(p.Changes) == 0 {
		wr.commit(batches, p.End, then)
		return
	}
	ops, err := wr.chain.Operations(p.Changes)
	wr.w.must(err)
	wr.transact(wr.w.mutation.ops(ops), 1, wr.w.now.Add(commitLimit), retryMin, func() { wr.commit(batches, p.End, then) })
}

// transact retries a transaction until its outcome is known.
func (wr *writer) transact(ops api.TxnOps, try int, deadline time.Time, wait time.Duration, then func()) {
	if wr.w.maybeCrash(wr.agent) {
		return
	}
	call(wr.w, wr.agent, atConsul, func() (*api.TxnResponse, error) {
		wr.w.writing = wr.term
		defer func() { wr.w.writing = nil }()
		return wr.w.store.transact(ops)
	}, func(response *api.TxnResponse, err error) {
		switch {
		case wr.w.maybeCrash(wr.agent):
		case err == nil && try > 1 && consul.HeadMoved(response.Errors):
			wr.resolveOutcome(response, then)
		case err == nil && len(response.Errors) == 0:
			wr.w.must(wr.chain.Advance(response))
			then()
		case err == nil:
			wr.refused(response)
		case wr.w.now.After(deadline) || wr.over:
			wr.end(fmt.Errorf("it is unknown whether a commit took effect: %w", err))
		default:
			wr.w.counts["commits sent again"]++
			wr.after(wait, func() { wr.transact(ops, try+1, deadline, min(2*wait, retryMax), then) })
		}
	})
}

// resolveOutcome reads the log head to learn whether a resent transaction took effect.
func (wr *writer) resolveOutcome(response *api.TxnResponse, then func()) {
	call(wr.w, wr.agent, atConsul, func() (*api.KVPair, error) { return wr.w.store.get(headKey) }, func(head *api.KVPair, err error) {
		if err != nil {
			wr.end(fmt.Errorf("it is unknown whether a commit took effect: %w", err))
			return
		}
		applied, err := wr.chain.Applied(head)
		wr.w.must(err)
		if !applied {
			wr.refused(response)
			return
		}
		wr.w.counts["commits found"]++
		then()
	})
}

func (wr *writer) refused(response *api.TxnResponse) {
	if !consul.Deposed(response.Errors) {
		wr.w.failf("Consul rejects a transaction of %s: %s", wr.agent, response.Errors[0].What)
	}
	wr.w.counts["deposed writes rejected"]++
	wr.end(errors.New("it was deposed"))
}

func (wr *writer) perform(a msg.Action) {
	w := wr.w
	switch a := a.(type) {
	case msg.OpenLane:
		wr.call("lane/"+string(a.Lane), &serviceCall{to: atNomad, do: func() (any, error) { return w.nomad.open(a) }, done: func(out any, err error) msg.Input {
			version, _ := out.(uint64)
			return msg.LaneOpened{Lane: a.Lane, Version: version, Err: err}
		}})
	case msg.PurgeLane:
		if w.mutation.skipsPurge(w, a) {
			return
		}
		wr.call("lane/"+string(a.Lane), &serviceCall{purgedJob: a.Job, to: atNomad, do: func() (any, error) { return nil, w.nomad.purge(a.Job) }, done: func(_ any, err error) msg.Input {
			return msg.LanePurged{Lane: a.Lane, Err: err}
		}})
	case msg.SubmitWarmups:
		wr.submitWarmups(a)
	case msg.ProbeTemplate:
		wr.probeTemplate(a)
	case msg.CheckNode:
		wr.link.checkNode(a)
	case msg.Publish:
		wr.call("gang/"+string(a.Run.Gang), &serviceCall{to: atBlobs, do: func() (any, error) { return w.blobs.publish(a.Manifest) }, done: func(out any, err error) msg.Input {
			stored, _ := out.(msg.Manifest)
			return msg.Published{Run: a.Run, Manifest: stored, Err: err}
		}})
	case msg.FindSaved:
		wr.call("gang/"+string(a.Run.Gang), &serviceCall{to: atBlobs, do: func() (any, error) { return w.blobs.committed(a.Run) }, done: func(out any, err error) msg.Input {
			saved, _ := out.([]gang.Saved)
			return msg.SavedFound{Run: a.Run, Saved: saved, Err: err}
		}})
	case msg.VerifySaved:
		wr.call("verify/"+string(a.Run.Gang), &serviceCall{to: atBlobs, do: func() (any, error) { return nil, w.blobs.verify(a) }, done: func(_ any, err error) msg.Input {
			return msg.SavedVerified{Run: a.Run, Err: err}
		}})
	case msg.DropSaved:
		wr.call("gang/"+string(a.Gang), &serviceCall{to: atBlobs, do: func() (any, error) { return nil, w.blobs.drop(a.Gang) }, done: func(_ any, err error) msg.Input {
			return msg.SavedDropped{Gang: a.Gang, Err: err}
		}})
	case msg.ArchiveGang:
		wr.call("gang/"+string(a.Gang.ID), &serviceCall{to: atBlobs, do: func() (any, error) { return nil, w.blobs.archive(a.Gang) }, done: func(_ any, err error) msg.Input {
			return msg.GangArchived{Gang: a.Gang.ID, Err: err}
		}})
	case msg.Answer:
		w.users.answered(wr.term, a)
	case msg.Fault:
		w.failf("%s: %v", wr.agent, a.Err)
	case msg.Log:
		w.logf("%s logs: %s %v", wr.agent, a.Text, a.Args)
	case msg.HoldNode: // the simulated Nomad does not wait for allocations in a drain
	case msg.Changed, msg.Measurement:
	default:
		to, order := linkadapter.Order(a, "")
		if order == nil {
			w.failf("%s cannot perform %T", wr.agent, a)
		}
		w.logf("%s > %s", wr.agent, summary{a})
		wr.link.order(to, order)
	}
}

// serviceCall is an asynchronous call to Nomad or the blob store, with the function that converts its result into an input.
type serviceCall struct {
	purgedJob string
	started   bool
	to        place
	do        func() (any, error)
	done      func(any, error) msg.Input
}

// call queues a call behind the others with the same key. It drops a purge that is already queued.
func (wr *writer) call(key string, j *serviceCall) {
	before := wr.calls[key]
	if n := len(before); n > 0 && j.purgedJob != "" && !before[n-1].started && before[n-1].purgedJob == j.purgedJob {
		return
	}
	wr.calls[key] = append(before, j)
	if len(before) == 0 {
		wr.beginCall(key)
	}
}

func (wr *writer) beginCall(key string) {
	all := wr.calls[key]
	if wr.over || len(all) == 0 {
		delete(wr.calls, key)
		return
	}
	all[0].started = true
	wr.try(key, all[0], 1, callPause)
}

// try retries a call a few times before it reports a failure to the core.
func (wr *writer) try(key string, j *serviceCall, n int, wait time.Duration) {
	call(wr.w, wr.agent, j.to, j.do, func(out any, err error) {
		final := errors.Is(err, msg.ErrTemplate) || errors.Is(err, msg.ErrTemplateVersion) || errors.Is(err, msg.ErrPublished)
		if err != nil && n < callTries && !final && !wr.over {
			wr.after(wait, func() { wr.try(key, j, n+1, 2*wait) })
			return
		}
		wr.calls[key] = wr.calls[key][1:]
		wr.observe(j.done(out, err))
		wr.beginCall(key)
	})
}

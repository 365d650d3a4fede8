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

// Limits of the coordinator's writer, and of commits in the package consul.
const (
	maxGroup    = 256
	commitLimit = 10 * time.Second
	callTries   = 4
	callPause   = 250 * time.Millisecond
)

// writer makes effects durable, and does what follows, in order, as the coordinator's does, but without
// lingering.
type writer struct {
	*term
	waiting []msg.Effects
	busy    bool
	// calls are those to Nomad and the blob store, by the lane or gang that they are
	// about: of one, they are made one after another.
	calls map[string][]*job
}

func (wr *writer) hand(out msg.Effects) {
	if wr.over || len(out.Batches)+len(out.Actions) == 0 {
		return
	}
	wr.waiting = append(wr.waiting, out)
	if !wr.busy {
		wr.busy = true
		wr.after(20*time.Microsecond, wr.next)
	}
}

// next writes what waits, together.
func (wr *writer) next() {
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
				if wr.w.crashes(wr.agent) {
					return
				}
				wr.do(a)
			}
		}
		wr.next()
	}
	if len(batches) == 0 && slices.ContainsFunc(group, needsLock) {
		wr.confirm(wr.w.now.Add(commitLimit), retryFirst, act)
		return
	}
	wr.commit(batches, 0, act)
}

// needsLock: an agent that was stopped for a while takes the lanes of the next leader for
// strays, and tries again what that one may have given up. The coordinator's writer asks for the
// lock before it purges, publishes or removes, also where it writes nothing.
func needsLock(e msg.Effects) bool {
	return slices.ContainsFunc(e.Actions, func(a msg.Action) bool {
		switch a.(type) {
		case msg.PurgeLane, msg.Publish, msg.DropSaved:
			return true
		}
		return false
	})
}

// confirm makes sure that this agent leads.
func (wr *writer) confirm(deadline time.Time, wait time.Duration, then func()) {
	call(wr.w, wr.agent, atConsul, func() (*api.TxnResponse, error) { return wr.w.store.transact(wr.chain.Leads()) }, func(answer *api.TxnResponse, err error) {
		switch {
		case err == nil && len(answer.Errors) == 0:
			then()
		case err == nil:
			wr.refused(answer)
		case wr.w.now.After(deadline) || wr.over:
			wr.end(fmt.Errorf("it is unknown whether this agent leads: %w", err))
		default:
			wr.after(wait, func() { wr.confirm(deadline, min(2*wait, retryMost), then) })
		}
	})
}

// commit makes the batches from first on durable, in as many transactions as that takes.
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
	wr.transact(wr.w.planted.ops(ops), 1, wr.w.now.Add(commitLimit), retryFirst, func() { wr.commit(batches, p.End, then) })
}

// transact sends a transaction until Consul says what became of it.
func (wr *writer) transact(ops api.TxnOps, n int, deadline time.Time, wait time.Duration, then func()) {
	if wr.w.crashes(wr.agent) {
		return
	}
	call(wr.w, wr.agent, atConsul, func() (*api.TxnResponse, error) {
		wr.w.writing = wr.term
		defer func() { wr.w.writing = nil }()
		return wr.w.store.transact(ops)
	}, func(answer *api.TxnResponse, err error) {
		switch {
		case wr.w.crashes(wr.agent):
		case err == nil && n > 1 && consul.Overtaken(answer.Errors):
			wr.findOut(answer, then)
		case err == nil && len(answer.Errors) == 0:
			wr.w.must(wr.chain.Advance(answer))
			then()
		case err == nil:
			wr.refused(answer)
		case wr.w.now.After(deadline) || wr.over:
			wr.end(fmt.Errorf("it is unknown whether a commit took effect: %w", err))
		default:
			wr.w.counts["commits sent again"]++
			wr.after(wait, func() { wr.transact(ops, n+1, deadline, min(2*wait, retryMost), then) })
		}
	})
}

// findOut reads whether a transaction that was sent more than once took effect.
func (wr *writer) findOut(answer *api.TxnResponse, then func()) {
	call(wr.w, wr.agent, atConsul, func() (*api.KVPair, error) { return wr.w.store.get(headKey) }, func(head *api.KVPair, err error) {
		if err != nil {
			wr.end(fmt.Errorf("it is unknown whether a commit took effect: %w", err))
			return
		}
		took, err := wr.chain.Took(head)
		wr.w.must(err)
		if !took {
			wr.refused(answer)
			return
		}
		wr.w.counts["commits found"]++
		then()
	})
}

func (wr *writer) refused(answer *api.TxnResponse) {
	if !consul.Deposed(answer.Errors) {
		wr.w.broken("Consul refuses what %s writes: %s", wr.agent, answer.Errors[0].What)
	}
	wr.w.counts["writes of the deposed refused"]++
	wr.end(errors.New("it was deposed"))
}

func (wr *writer) do(a msg.Action) {
	w := wr.w
	switch a := a.(type) {
	case msg.OpenLane:
		wr.call("lane/"+string(a.Lane), &job{to: atNomad, do: func() (any, error) { return w.nomad.open(a) }, done: func(out any, err error) msg.Input {
			version, _ := out.(uint64)
			return msg.LaneOpened{Lane: a.Lane, Version: version, Err: err}
		}})
	case msg.PurgeLane:
		if w.planted.purges(w, a) {
			return
		}
		wr.call("lane/"+string(a.Lane), &job{purges: a.Job, to: atNomad, do: func() (any, error) { return nil, w.nomad.purge(a.Job) }, done: func(_ any, err error) msg.Input {
			return msg.LanePurged{Lane: a.Lane, Err: err}
		}})
	case msg.SubmitWarmups:
		wr.submitWarmups(a)
	case msg.ProbeTemplate:
		wr.probeTemplate(a)
	case msg.CheckNode:
		wr.link.checkNode(a)
	case msg.Publish:
		wr.call("gang/"+string(a.Run.Gang), &job{to: atBlobs, do: func() (any, error) { return w.blobs.publish(a.Manifest) }, done: func(out any, err error) msg.Input {
			stands, _ := out.(msg.Manifest)
			return msg.Published{Run: a.Run, Manifest: stands, Err: err}
		}})
	case msg.FindSaved:
		wr.call("gang/"+string(a.Run.Gang), &job{to: atBlobs, do: func() (any, error) { return w.blobs.committed(a.Run) }, done: func(out any, err error) msg.Input {
			saved, _ := out.([]gang.Saved)
			return msg.SavedFound{Run: a.Run, Saved: saved, Err: err}
		}})
	case msg.VerifySaved:
		wr.call("verify/"+string(a.Run.Gang), &job{to: atBlobs, do: func() (any, error) { return nil, w.blobs.verify(a) }, done: func(_ any, err error) msg.Input {
			return msg.SavedVerified{Run: a.Run, Err: err}
		}})
	case msg.DropSaved:
		wr.call("gang/"+string(a.Gang), &job{to: atBlobs, do: func() (any, error) { return nil, w.blobs.drop(a.Gang) }, done: func(_ any, err error) msg.Input {
			return msg.SavedDropped{Gang: a.Gang, Err: err}
		}})
	case msg.ArchiveGang:
		wr.call("gang/"+string(a.Gang.ID), &job{to: atBlobs, do: func() (any, error) { return nil, w.blobs.archive(a.Gang) }, done: func(_ any, err error) msg.Input {
			return msg.GangArchived{Gang: a.Gang.ID, Err: err}
		}})
	case msg.Answer:
		w.users.answered(wr.term, a)
	case msg.Fault:
		w.broken("%s: %v", wr.agent, a.Err)
	case msg.Note:
		w.note("%s notes: %s %v", wr.agent, a.Text, a.Args)
	case msg.HoldNode: // the simulated Nomad does not wait for allocations in a drain
	case msg.Changed, msg.Measurement:
	default:
		to, order := linkadapter.Order(a, "")
		if order == nil {
			w.broken("%s has no way to do %T", wr.agent, a)
		}
		w.note("%s > %s", wr.agent, told{a})
		wr.link.order(to, order)
	}
}

// job is a call beside the writer, and what the core hears of it.
type job struct {
	purges string
	begun  bool
	to     place
	do     func() (any, error)
	done   func(any, error) msg.Input
}

// call makes a call after the last one of the same key. A job that is to be purged
// already is not purged a second time.
func (wr *writer) call(key string, j *job) {
	before := wr.calls[key]
	if n := len(before); n > 0 && j.purges != "" && !before[n-1].begun && before[n-1].purges == j.purges {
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
	all[0].begun = true
	wr.try(key, all[0], 1, callPause)
}

// try makes a call a few times before the core hears of a failure.
func (wr *writer) try(key string, j *job, n int, wait time.Duration) {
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

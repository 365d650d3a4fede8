package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// maxCalls limits the concurrent calls to Nomad, whose agents refuse more than 100 connections from one client.
	// The blob store has a separate limit of the same size, so that results do not wait for Nomad's servers to
	// recover.
	//
	// Calls that wait for a slot need no limit. Their number is bounded by the number of lanes and gangs, and package
	// retention archives only a limited number of gangs at a time.
	maxCalls    = 32
	callTimeout = 30 * time.Second
	// maxVerifies limits the checkpoints that are read concurrently.
	maxVerifies = 4
	// A call is tried up to callTries times before its failure is reported to the core.
	callTries   = 4
	callBackoff = 250 * time.Millisecond
)

// callKey identifies a lane, gang or other subject whose calls run sequentially.
type callKey string

func laneCallKey(id gang.LaneID) callKey { return callKey("lane/" + id) }
func gangCallKey(id gang.ID) callKey     { return callKey("gang/" + id) }

// call is one call to Nomad or the blob store, which runs concurrently with the writer.
type call struct {
	// purgedJob is the Nomad job that the call purges, or "" for any other call.
	purgedJob string
	started   bool
	done      chan struct{} // closed when the call has finished
}

// callFor starts the call to Nomad or the blob store that an action requests. The result is sent to the core as an input.
func (w *writer) callFor(a msg.Action) {
	cfg := &w.loop.cfg
	switch a := a.(type) {
	case msg.OpenLane:
		w.startCall(laneCallKey(a.Lane), &call{}, w.nomadSlots, func(ctx context.Context) msg.Input {
			version, err := withRetries(ctx, func() (uint64, error) { return cfg.Nomad.OpenLane(ctx, a) })
			return msg.LaneOpened{Lane: a.Lane, Version: version, Err: err}
		})
	case msg.PurgeLane:
		w.startCall(laneCallKey(a.Lane), &call{purgedJob: a.Job}, w.nomadSlots, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Nomad.PurgeLane(ctx, a.Job) })
			return msg.LanePurged{Lane: a.Lane, Err: err}
		})
	case msg.HoldNode:
		w.startCall(callKey("node/"+a.Node), &call{}, w.nomadSlots, func(ctx context.Context) msg.Input {
			if err := cfg.Nomad.HoldNode(ctx, a.Node); err != nil {
				cfg.Log.Warn("failed to hold a node with failed uploads, so its pool keeps its size; will retry", "node", a.Node, "error", err)
			}
			return nil
		})
	case msg.ProbeTemplate:
		w.startCall(callKey("template/"+a.Name), &call{}, w.nomadSlots, func(ctx context.Context) msg.Input {
			t, err := cfg.Nomad.CheckTemplate(ctx, a.Name)
			return msg.TemplateProbed{
				Name: a.Name, Version: t.Version, Need: t.Need, NeedPerGPU: t.NeedPerGPU,
				ParkBytes: t.ParkBytes, NodeMemoryPercent: t.NodeMemoryPercent, Err: err,
			}
		})
	case msg.SubmitWarmups:
		w.startCall(callKey("warmup/"+a.Spec.Model), &call{}, w.warmupSlots, func(ctx context.Context) msg.Input {
			_, err := w.loop.Submit(ctx, slices.Repeat([]gang.Spec{a.Spec}, a.Count))
			return msg.WarmupsSubmitted{Model: a.Spec.Model, Err: err}
		})
	case msg.Publish:
		w.startCall(gangCallKey(a.Run.Gang), &call{}, w.blobSlots, func(ctx context.Context) msg.Input {
			key := fmt.Sprintf("gangs/%s.json", a.Run.Gang)
			stored, err := withRetries(ctx, func() (msg.Manifest, error) { return cfg.Blobs.Publish(ctx, key, a.Manifest) })
			return msg.Published{Run: a.Run, Manifest: stored, Err: err}
		})
	case msg.FindSaved:
		w.startCall(gangCallKey(a.Run.Gang), &call{}, w.blobSlots, func(ctx context.Context) msg.Input {
			found, err := withRetries(ctx, func() ([]gang.Saved, error) { return cfg.Saved.Find(ctx, a.Run) })
			return msg.SavedFound{Run: a.Run, Saved: found, Err: err}
		})
	case msg.CommitLocal:
		w.startCall(gangCallKey(a.Gang), &call{}, w.blobSlots, func(ctx context.Context) msg.Input {
			missing, err := cfg.Saved.CommitLocal(ctx, a) // no retries here: the core repeats the action
			return msg.LocalCommitted{Gang: a.Gang, Saved: a.Saved, Missing: missing, Err: err}
		})
	case msg.VerifySaved:
		w.startCall(callKey("verify/"+a.Run.Gang), &call{}, w.verifySlots, func(context.Context) msg.Input {
			// Use the term's context, because a large checkpoint takes longer than callTimeout. The store aborts a
			// read that stalls.
			return msg.SavedVerified{Run: a.Run, Err: cfg.Saved.Verify(w.term.ctx, a.Run.Gang, a.Saved)}
		})
	case msg.DropSaved:
		w.startCall(gangCallKey(a.Gang), &call{}, w.blobSlots, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Saved.Drop(ctx, a.Gang, a.Keep) })
			return msg.SavedDropped{Gang: a.Gang, Err: err}
		})
	case msg.ArchiveGang:
		w.startCall(gangCallKey(a.Gang.ID), &call{}, w.archiveSlots, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Archive.Keep(ctx, a.Gang) })
			return msg.GangArchived{Gang: a.Gang.ID, Err: err}
		})
	}
}

// startCall runs f in the background, after the previous call with the same key. It drops a purge if a purge of the
// same job is already waiting, because Nomad may report a stray job many times.
func (w *writer) startCall(key callKey, c *call, slots chan struct{}, f func(context.Context) msg.Input) {
	c.done = make(chan struct{})
	w.mu.Lock()
	previous := w.lastCalls[key]
	if previous != nil && !previous.started && c.purgedJob != "" && previous.purgedJob == c.purgedJob {
		w.mu.Unlock()
		return
	}
	w.lastCalls[key] = c
	w.mu.Unlock()
	w.calls.Go(func() {
		defer w.finishCall(key, c)
		if previous != nil {
			<-previous.done // this cannot block forever, because a call ends if it times out or stalls
		}
		if !w.acquire(c, slots) {
			return
		}
		ctx, cancel := context.WithTimeout(w.term.ctx, callTimeout)
		in := f(ctx)
		cancel()
		<-slots
		if in != nil {
			w.term.observe(in)
		}
	})
}

// acquire waits for a slot, and marks the call as started. It reports false if the term ends first.
func (w *writer) acquire(c *call, slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
	default:
		w.loop.cfg.Metrics.countFull("calls")
		select {
		case slots <- struct{}{}:
		case <-w.term.ctx.Done():
			return false
		}
	}
	if w.term.ctx.Err() != nil {
		<-slots
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c.started = true
	return true
}

func (w *writer) finishCall(key callKey, c *call) {
	close(c.done)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastCalls[key] == c {
		delete(w.lastCalls, key)
	}
}

// withRetries calls f until it succeeds, fails permanently, has run callTries times or ctx ends. It returns f's last
// error, which is more informative than ctx's.
func withRetries[T any](ctx context.Context, f func() (T, error)) (out T, err error) {
	_, _ = backoff.Retry(ctx, func() (T, error) {
		out, err = f()
		if isPermanent(err) {
			return out, backoff.Permanent(err)
		}
		return out, err
	}, backoff.WithBackOff(retry.Exponential(callBackoff, callTimeout)), backoff.WithMaxTries(callTries))
	return out, err
}

func isPermanent(err error) bool {
	return errors.Is(err, msg.ErrTemplate) || errors.Is(err, msg.ErrTemplateVersion) || errors.Is(err, msg.ErrPublished) ||
		errors.Is(err, msg.ErrNotUploaded) || errors.Is(err, msg.ErrUploadDamaged)
}

// doWithRetries is like withRetries, for a call without a result.
func doWithRetries(ctx context.Context, f func() error) error {
	_, err := withRetries(ctx, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

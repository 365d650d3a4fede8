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
	// maxCalls bounds the calls to Nomad under way, whose agents refuse a client's
	// connections beyond 100, and as many to the blob store: a result need not wait
	// for Nomad's servers to come back. What waits for them is bounded by the lanes
	// and the gangs there are, of which up to maxLeaving wait for the archive.
	maxCalls = 32
	callTime = 30 * time.Second
	// maxVerifies bounds the checkpoints that are read at once.
	maxVerifies = 4
	// Calls are tried a few times before the core hears of a failure.
	callTries = 4
	callPause = 250 * time.Millisecond
)

// callKey names the lane, or the gang, whose calls run one after another.
type callKey string

func laneCalls(id gang.LaneID) callKey { return callKey("lane/" + id) }
func gangCalls(id gang.ID) callKey     { return callKey("gang/" + id) }

// call is one call beside the writer.
type call struct {
	// purges is the job that it purges, if that is what it does.
	purges string
	begun  bool
	done   chan struct{} // closed at its end
}

// callFor begins the call to Nomad or to the blob store that an action asks for. The core hears how
// it ended.
func (w *writer) callFor(a msg.Action) {
	cfg := &w.loop.cfg
	switch a := a.(type) {
	case msg.OpenLane:
		w.call(laneCalls(a.Lane), &call{}, w.nomad, func(ctx context.Context) msg.Input {
			version, err := withRetries(ctx, func() (uint64, error) { return cfg.Nomad.OpenLane(ctx, a) })
			return msg.LaneOpened{Lane: a.Lane, Version: version, Err: err}
		})
	case msg.PurgeLane:
		w.call(laneCalls(a.Lane), &call{purges: a.Job}, w.nomad, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Nomad.PurgeLane(ctx, a.Job) })
			return msg.LanePurged{Lane: a.Lane, Err: err}
		})
	case msg.HoldNode:
		w.call(callKey("node/"+a.Node), &call{}, w.nomad, func(ctx context.Context) msg.Input {
			if err := cfg.Nomad.HoldNode(ctx, a.Node); err != nil {
				cfg.Log.Warn("failed to hold a node with failed uploads, so its pool keeps its size; will retry", "node", a.Node, "error", err)
			}
			return nil
		})
	case msg.ProbeTemplate:
		w.call(callKey("template/"+a.Name), &call{}, w.nomad, func(ctx context.Context) msg.Input {
			t, err := cfg.Nomad.CheckTemplate(ctx, a.Name)
			return msg.TemplateProbed{Name: a.Name, Version: t.Version, ParkBytes: t.ParkBytes, Err: err}
		})
	case msg.SubmitWarmups:
		w.call(callKey("warmup/"+a.Spec.Model), &call{}, w.warmups, func(ctx context.Context) msg.Input {
			_, err := w.loop.Submit(ctx, slices.Repeat([]gang.Spec{a.Spec}, a.Count))
			return msg.WarmupsSubmitted{Model: a.Spec.Model, Err: err}
		})
	case msg.Publish:
		w.call(gangCalls(a.Run.Gang), &call{}, w.blobs, func(ctx context.Context) msg.Input {
			key := fmt.Sprintf("gangs/%s.json", a.Run.Gang)
			stands, err := withRetries(ctx, func() (msg.Manifest, error) { return cfg.Blobs.Publish(ctx, key, a.Manifest) })
			return msg.Published{Run: a.Run, Manifest: stands, Err: err}
		})
	case msg.FindSaved:
		w.call(gangCalls(a.Run.Gang), &call{}, w.blobs, func(ctx context.Context) msg.Input {
			found, err := withRetries(ctx, func() ([]gang.Saved, error) { return cfg.Saved.Find(ctx, a.Run) })
			return msg.SavedFound{Run: a.Run, Saved: found, Err: err}
		})
	case msg.CommitLocal:
		w.call(gangCalls(a.Gang), &call{}, w.blobs, func(ctx context.Context) msg.Input {
			missing, err := cfg.Saved.CommitLocal(ctx, a) // the core repeats it
			return msg.LocalCommitted{Gang: a.Gang, Saved: a.Saved, Missing: missing, Err: err}
		})
	case msg.VerifySaved:
		w.call(callKey("verify/"+a.Run.Gang), &call{}, w.verifies, func(context.Context) msg.Input {
			// A large checkpoint takes longer than callTime. The store ends a read that stalls.
			return msg.SavedVerified{Run: a.Run, Err: cfg.Saved.Verify(w.term.ctx, a.Run.Gang, a.Saved)}
		})
	case msg.DropSaved:
		w.call(gangCalls(a.Gang), &call{}, w.blobs, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Saved.Drop(ctx, a.Gang, a.Keep) })
			return msg.SavedDropped{Gang: a.Gang, Err: err}
		})
	case msg.ArchiveGang:
		w.call(gangCalls(a.Gang.ID), &call{}, w.archive, func(ctx context.Context) msg.Input {
			err := doWithRetries(ctx, func() error { return cfg.Archive.Keep(ctx, a.Gang) })
			return msg.GangArchived{Gang: a.Gang.ID, Err: err}
		})
	}
}

// call runs one call beside the writer, after the last one of the same key. A
// job that is to be purged already, as Nomad may tell of a stray one again and
// again, is not purged a second time.
func (w *writer) call(key callKey, c *call, slots chan struct{}, f func(context.Context) msg.Input) {
	c.done = make(chan struct{})
	w.mu.Lock()
	before := w.last[key]
	if before != nil && !before.begun && c.purges != "" && before.purges == c.purges {
		w.mu.Unlock()
		return
	}
	w.last[key] = c
	w.mu.Unlock()
	w.calls.Go(func() {
		defer w.finished(key, c)
		if before != nil {
			<-before.done // which has a bound, as this one has
		}
		if !w.begin(c, slots) {
			return
		}
		ctx, cancel := context.WithTimeout(w.term.ctx, callTime)
		in := f(ctx)
		cancel()
		<-slots
		if in != nil {
			w.term.observe(in)
		}
	})
}

// begin waits for a slot; it reports false where the term ends first.
func (w *writer) begin(c *call, slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
	default:
		w.loop.cfg.Metrics.full("calls")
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
	c.begun = true
	return true
}

func (w *writer) finished(key callKey, c *call) {
	close(c.done)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last[key] == c {
		delete(w.last, key)
	}
}

// withRetries calls f until it succeeds, fails permanently, has run callTries
// times or ctx ends. It returns f's last error, which says more than ctx's.
func withRetries[T any](ctx context.Context, f func() (T, error)) (out T, err error) {
	_, _ = backoff.Retry(ctx, func() (T, error) {
		out, err = f()
		if permanent(err) {
			return out, backoff.Permanent(err)
		}
		return out, err
	}, backoff.WithBackOff(retry.Exponential(callPause, callTime)), backoff.WithMaxTries(callTries))
	return out, err
}

func permanent(err error) bool {
	return errors.Is(err, msg.ErrTemplate) || errors.Is(err, msg.ErrTemplateVersion) || errors.Is(err, msg.ErrPublished) ||
		errors.Is(err, msg.ErrNotUploaded) || errors.Is(err, msg.ErrUploadDamaged)
}

// doWithRetries is withRetries for a call without a result.
func doWithRetries(ctx context.Context, f func() error) error {
	_, err := withRetries(ctx, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

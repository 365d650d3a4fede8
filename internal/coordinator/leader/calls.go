package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/gangd/gangd/internal/coordinator"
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
func (w *writer) callFor(a coordinator.Action) {
	cfg := &w.loop.cfg
	switch a := a.(type) {
	case coordinator.OpenLane:
		w.call(laneCalls(a.Lane), &call{}, w.nomad, func(ctx context.Context) coordinator.Input {
			version, err := withRetries(ctx, func() (uint64, error) { return cfg.Nomad.OpenLane(ctx, a) })
			return coordinator.LaneOpened{Lane: a.Lane, Version: version, Err: err}
		})
	case coordinator.PurgeLane:
		w.call(laneCalls(a.Lane), &call{purges: a.Job}, w.nomad, func(ctx context.Context) coordinator.Input {
			err := doWithRetries(ctx, func() error { return cfg.Nomad.PurgeLane(ctx, a.Job) })
			return coordinator.LanePurged{Lane: a.Lane, Err: err}
		})
	case coordinator.ProbeTemplate:
		w.call(callKey("template/"+a.Name), &call{}, w.nomad, func(ctx context.Context) coordinator.Input {
			t, err := cfg.Nomad.CheckTemplate(ctx, a.Name)
			return coordinator.TemplateProbed{Name: a.Name, Version: t.Version, ParkBytes: t.ParkBytes, Err: err}
		})
	case coordinator.SubmitWarmups:
		w.submitWarmups(a)
	case coordinator.Publish:
		w.call(gangCalls(a.Run.Gang), &call{}, w.blobs, func(ctx context.Context) coordinator.Input {
			key := fmt.Sprintf("gangs/%s.json", a.Run.Gang)
			stands, err := withRetries(ctx, func() (coordinator.Manifest, error) { return cfg.Blobs.Publish(ctx, key, a.Manifest) })
			return coordinator.Published{Run: a.Run, Manifest: stands, Err: err}
		})
	case coordinator.FindSaved:
		w.call(gangCalls(a.Run.Gang), &call{}, w.blobs, func(ctx context.Context) coordinator.Input {
			found, err := withRetries(ctx, func() ([]gang.Saved, error) { return cfg.Saved.Find(ctx, a.Run) })
			return coordinator.SavedFound{Run: a.Run, Saved: found, Err: err}
		})
	case coordinator.VerifySaved:
		w.call(callKey("verify/"+a.Run.Gang), &call{}, w.verifies, func(context.Context) coordinator.Input {
			// A large checkpoint takes longer than callTime. The store ends a read that stalls.
			return coordinator.SavedVerified{Run: a.Run, Err: cfg.Saved.Verify(w.term.ctx, a.Run.Gang, a.Saved)}
		})
	case coordinator.DropSaved:
		w.call(gangCalls(a.Gang), &call{}, w.blobs, func(ctx context.Context) coordinator.Input {
			err := doWithRetries(ctx, func() error { return cfg.Saved.Drop(ctx, a.Gang) })
			return coordinator.SavedDropped{Gang: a.Gang, Err: err}
		})
	case coordinator.ArchiveGang:
		w.call(gangCalls(a.Gang.ID), &call{}, w.archive, func(ctx context.Context) coordinator.Input {
			err := doWithRetries(ctx, func() error { return cfg.Archive.Keep(ctx, a.Gang) })
			return coordinator.GangArchived{Gang: a.Gang.ID, Err: err}
		})
	case coordinator.ExpireGangs:
		w.call("archive", &call{}, w.blobs, func(ctx context.Context) coordinator.Input {
			more, err := cfg.Archive.Expire(ctx, a.Before, func(id gang.ID) bool { return a.Lives[id] })
			return coordinator.GangsExpired{More: more, Err: err}
		})
	}
}

// call runs one call beside the writer, after the last one of the same key. A
// job that is to be purged already, as Nomad may tell of a stray one again and
// again, is not purged a second time.
func (w *writer) call(key callKey, c *call, slots chan struct{}, f func(context.Context) coordinator.Input) {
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
		w.term.observe(in)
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
		if out, err = f(); permanent(err) {
			return out, backoff.Permanent(err)
		}
		return out, err
	}, backoff.WithBackOff(retry.Exponential(callPause, callTime)), backoff.WithMaxTries(callTries))
	return out, err
}

func permanent(err error) bool {
	return errors.Is(err, coordinator.ErrTemplate) || errors.Is(err, coordinator.ErrTemplateVersion) || errors.Is(err, coordinator.ErrPublished)
}

// doWithRetries is withRetries for a call without a result.
func doWithRetries(ctx context.Context, f func() error) error {
	_, err := withRetries(ctx, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

package blob

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"
)

// maxCalls bounds the threads that one directory can block in a process.
const maxCalls = 128

// mounts has a *mount for each root, because a keeper opens its store for every transfer.
var mounts sync.Map

// mount is the only way to a store's directory. On a hard NFS mount, a system call blocks its thread
// until the server is back, so calls run on other goroutines, which their callers can abandon.
//
// A call may take any time while the file system answers a cheap probe, or completes writes.
type mount struct {
	root  string
	slots *semaphore.Weighted
	// probing is the unanswered probe, if there is one.
	probing atomic.Pointer[probe]
	// answered is when the server last completed a sync, a change or a step of the probe. Reads and
	// plain writes prove nothing, because a cache can serve them.
	answered atomic.Pointer[time.Time]
	// changes has the context of each change in progress, keyed by a channel that its end closes.
	changes sync.Map
}

type probe struct {
	began   time.Time
	mounted string // see mountedAt
}

// mountOf starts afresh if a silent file system was replaced, because calls may stay blocked forever
// in one that was unmounted lazily.
func mountOf(root string) *mount {
	known, ok := mounts.Load(root)
	if !ok {
		known, _ = mounts.LoadOrStore(root, &mount{root: root, slots: semaphore.NewWeighted(maxCalls)})
	}
	if p := known.(*mount).probing.Load(); p != nil && time.Since(p.began) > time.Second && p.mounted != mountedAt(root) {
		mounts.CompareAndDelete(root, known)
		return mountOf(root)
	}
	return known.(*mount)
}

// mountedAt identifies the mounts on the way to a path, without accessing them.
func mountedAt(path string) (ids string) {
	table, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasPrefix(path+"/", fields[4]+"/") {
			ids += fields[0] + " "
		}
	}
	return ids
}

// call runs f, and abandons it when ctx ends or the probe has been unanswered for b.tolerance. With
// WithOutageWait it reports the outage and waits instead, so that a long transfer continues.
//
// f may outlive the call, and must not write to its caller's memory. An abandoned result is closed.
func call[T any](ctx context.Context, root string, b backoff, f func(context.Context) (T, error)) (none T, _ error) {
	m := mountOf(root)
	outage, patient := ctx.Value(outageKey{}).(*outage)
	if err := m.silentFor(b.tolerance()); err != nil && !patient {
		return none, err
	}
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	var value T
	var err error
	done := make(chan struct{})
	left := make(chan struct{})
	defer close(left)
	slots := int64(1)
	if ctx.Value(pingKey{}) != nil { // a long queue is no outage, and few pings start before the probe is overdue
		slots = 0
	}
	go func() {
		if slots > 0 {
			err = m.slots.Acquire(ctx, slots)
		}
		if err == nil {
			defer m.slots.Release(slots)
			m.awaitAbandoned()
			value, err = f(ctx)
		}
		select {
		case done <- struct{}{}:
		case <-left:
			discard(value, err)
		}
	}()

	var reported error
	defer func() { outage.move(reported, nil) }()
	tick := time.NewTicker(b.patience / 15)
	defer tick.Stop()
	var cleanup <-chan time.Time
	for ended := ctx.Done(); ; {
		select {
		case <-done:
			return value, err
		case <-ended:
			ended = nil
			cleanup = time.After(abortTimeout)
		case <-cleanup:
			if silent := m.silentFor(b.patience / 3); silent != nil {
				return none, fmt.Errorf("%w: %w", silent, ctx.Err())
			}
			return none, ctx.Err()
		case <-tick.C:
			m.startProbe()
			if patient && mountOf(root) != m {
				return none, fmt.Errorf("%w: %s was mounted again", ErrUnavailable, root)
			} else if patient {
				reported = outage.move(reported, m.silentFor(b.patience/3))
			} else if silent := m.silentFor(b.tolerance()); silent != nil {
				return none, silent
			}
		}
	}
}

// discard closes a result that has no receiver.
func discard(value any, err error) {
	if open, ok := value.(io.Closer); ok && err == nil {
		open.Close()
	}
}

func (m *mount) noteAnswer() { m.answered.Store(new(time.Now())) }

// silentFor returns an error if the probe has been unanswered for that long, and nothing else was answered.
func (m *mount) silentFor(d time.Duration) error {
	if at := m.answered.Load(); at != nil && time.Since(*at) < d {
		return nil
	}
	if p := m.probing.Load(); p != nil && time.Since(p.began) >= d {
		return fmt.Errorf("%w: the file system of %s does not respond", ErrUnavailable, m.root)
	}
	return nil
}

// startProbe needs no slot, and at most one probe runs. Its return is the end of an outage.
func (m *mount) startProbe() {
	if m.probing.Load() == nil && m.probing.CompareAndSwap(nil, &probe{time.Now(), mountedAt(m.root)}) {
		go func() {
			defer m.probing.Store(nil)
			m.awaitAbandoned()
			touch(m.root, m.noteAnswer)
		}()
	}
}

// touch returns once the file system has responded, even with an error. It calls progress between its requests.
func touch(root string, progress func()) {
	awaitServer(root)
	progress()
	_ = syscall.Unlink(filepath.Join(root, ".gangd-probe")) // never exists, but blocks if writes are frozen
	progress()
	_, _ = os.ReadFile(filepath.Join(root, IDKey))
}

// awaitServer blocks while an NFS server is away, in a way that lets the process exit. It must precede changes
// to a directory. Those hold the directory's lock in the kernel, and even SIGKILL cannot end a process that waits for it.
func awaitServer(root string) {
	_ = syscall.Statfs(root, new(syscall.Statfs_t)) // which takes no lock, and is not cached
}

// change runs the system call that makes an object appear or disappear, unless its request was
// abandoned or the write gate has closed since it began.
func (d directory) change(ctx context.Context, f func() error) error {
	awaitServer(d.root)
	if err := awaitGate(ctx); err != nil {
		return err
	}
	m := mountOf(d.root)
	done := make(chan struct{})
	m.changes.Store(done, ctx)
	defer close(done)
	defer m.changes.Delete(done)
	if err := ctx.Err(); err != nil {
		return err
	}
	defer m.noteAnswer()
	return f()
}

// awaitAbandoned waits for changes that were abandoned inside the kernel. They may yet take effect,
// and would undo a later write, or delete an object that a later request has found.
func (m *mount) awaitAbandoned() {
	for done, ctx := range m.changes.Range {
		if ctx.(context.Context).Err() != nil {
			<-done.(chan struct{})
		}
	}
}

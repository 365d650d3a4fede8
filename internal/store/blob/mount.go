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

// maxCalls is the maximum number of a process's threads that can be blocked on one directory.
const maxCalls = 128

// mounts maps each root directory to its *mount. It is global, because a keeper reopens its store for every transfer.
var mounts sync.Map

// mount tracks the health of a store's directory, and all access to the directory goes through it. On a hard NFS
// mount, a system call blocks its thread until the server is back, so calls run on separate goroutines, which their
// callers can abandon.
//
// A call has no timeout as long as the file system responds to a cheap probe, or completes writes.
type mount struct {
	root string
	// slots limits the concurrent calls to maxCalls.
	slots *semaphore.Weighted
	// probing is the probe in progress, or nil.
	probing atomic.Pointer[probe]
	// lastResponse is when the server last completed a sync, a change or a step of the probe. Reads and plain writes
	// prove nothing, because a cache can serve them.
	lastResponse atomic.Pointer[time.Time]
	// changes holds the context of each change in progress, keyed by a channel that is closed when the change returns.
	changes sync.Map
}

// probe is a request that tests whether the file system responds.
type probe struct {
	started  time.Time
	mountIDs string // the result of mountIDsAlong when the probe started
}

// mountOf returns the mount of a root directory. It creates a new one if an unresponsive file system was replaced,
// because calls may stay blocked forever in a file system that was unmounted lazily.
func mountOf(root string) *mount {
	known, ok := mounts.Load(root)
	if !ok {
		known, _ = mounts.LoadOrStore(root, &mount{root: root, slots: semaphore.NewWeighted(maxCalls)})
	}
	if p := known.(*mount).probing.Load(); p != nil && time.Since(p.started) > time.Second && p.mountIDs != mountIDsAlong(root) {
		mounts.CompareAndDelete(root, known)
		return mountOf(root)
	}
	return known.(*mount)
}

// mountIDsAlong returns the IDs of the mounts along a path, without accessing them.
func mountIDsAlong(path string) (ids string) {
	table, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasPrefix(path+"/", fields[4]+"/") {
			ids += fields[0] + " "
		}
	}
	return ids
}

// callAbandonable runs f on another goroutine. It abandons f and returns when ctx ends, or when the probe has been
// unanswered for b.tolerance. With WithOutageWait it reports the outage and waits instead, so that a long transfer
// continues.
//
// f may outlive the call, and must not write to its caller's memory. An abandoned result is closed.
func callAbandonable[T any](ctx context.Context, root string, b backoff, f func(context.Context) (T, error)) (none T, _ error) {
	m := mountOf(root)
	outage, waitOutOutage := ctx.Value(outageKey{}).(*outage)
	if err := m.checkResponsive(b.tolerance()); err != nil && !waitOutOutage {
		return none, err
	}
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	var value T
	var err error
	done := make(chan struct{})
	returned := make(chan struct{})
	defer close(returned)
	slots := int64(1)
	if ctx.Value(pingKey{}) != nil { // a Monitor's ping needs no slot, so a long queue does not look like an outage; few pings start before the probe is overdue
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
		case <-returned:
			closeAbandoned(value, err)
		}
	}()

	var reported error
	defer func() { outage.transition(reported, nil) }()
	tick := time.NewTicker(b.timeout / 15)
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
			if silent := m.checkResponsive(b.timeout / 3); silent != nil {
				return none, fmt.Errorf("%w: %w", silent, ctx.Err())
			}
			return none, ctx.Err()
		case <-tick.C:
			m.startProbe()
			if waitOutOutage && mountOf(root) != m {
				return none, fmt.Errorf("%w: %s was mounted again", ErrUnavailable, root)
			} else if waitOutOutage {
				reported = outage.transition(reported, m.checkResponsive(b.timeout/3))
			} else if silent := m.checkResponsive(b.tolerance()); silent != nil {
				return none, silent
			}
		}
	}
}

// closeAbandoned closes a result that has no receiver.
func closeAbandoned(value any, err error) {
	if open, ok := value.(io.Closer); ok && err == nil {
		open.Close()
	}
}

func (m *mount) recordResponse() { m.lastResponse.Store(new(time.Now())) }

// checkResponsive returns an error if the probe has been pending for at least d, and the server has completed no
// other request in that time.
func (m *mount) checkResponsive(d time.Duration) error {
	if at := m.lastResponse.Load(); at != nil && time.Since(*at) < d {
		return nil
	}
	if p := m.probing.Load(); p != nil && time.Since(p.started) >= d {
		return fmt.Errorf("%w: the file system of %s does not respond", ErrUnavailable, m.root)
	}
	return nil
}

// startProbe starts a probe, unless one is running. A probe needs no slot. An outage is over when the probe returns.
func (m *mount) startProbe() {
	if m.probing.Load() == nil && m.probing.CompareAndSwap(nil, &probe{time.Now(), mountIDsAlong(m.root)}) {
		go func() {
			defer m.probing.Store(nil)
			m.awaitAbandoned()
			probeFileSystem(m.root, m.recordResponse)
		}()
	}
}

// probeFileSystem returns once the file system has responded, even with an error. It calls progress between its requests.
func probeFileSystem(root string, progress func()) {
	awaitServer(root)
	progress()
	_ = syscall.Unlink(filepath.Join(root, ".gangd-probe")) // the file never exists, but the call blocks if writes are frozen
	progress()
	_, _ = os.ReadFile(filepath.Join(root, IDKey))
}

// awaitServer blocks while an NFS server is unavailable, in a way that lets the process exit. It must precede changes
// to a directory. A change holds the directory's lock in the kernel, and even SIGKILL cannot end a process that waits
// for that lock.
func awaitServer(root string) {
	_ = syscall.Statfs(root, new(syscall.Statfs_t)) // statfs takes no lock, and is not cached
}

// change runs f, the system call that creates or removes an object. It skips f if the request was abandoned, or if
// the write gate has closed since the request started.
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
	defer m.recordResponse()
	return f()
}

// awaitAbandoned waits for changes that were abandoned inside the kernel. Such a change may still take effect. It
// could then undo a later write, or delete an object that a later request has found.
func (m *mount) awaitAbandoned() {
	for done, ctx := range m.changes.Range {
		if ctx.(context.Context).Err() != nil {
			<-done.(chan struct{})
		}
	}
}

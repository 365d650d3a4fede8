package blob

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for !condition() { // the test's timeout is the limit
		time.Sleep(time.Millisecond)
	}
}

func TestHungDirectory_FailsEveryRequestAndRecovers(t *testing.T) {
	root := t.TempDir()
	ctx := t.Context()
	s := openStore(t, newStoreWithID(t, root))
	shortTimeouts := *s
	shortTimeouts.retry.timeout = 30 * time.Millisecond
	for name, do := range everyRequest(ctx) {
		resume := blobtest.Hang(t, root)
		if err := do(&shortTimeouts); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), root) {
			t.Errorf("%s returned %v, want ErrUnavailable with the directory's path", name, err)
		}
		check(t, s.Close()) // must not wait for the abandoned call
		resume()
		eventually(t, func() bool { return do(&shortTimeouts) == nil })
		awaitIdle(t, root)
	}
}

// awaitIdle waits for the abandoned calls and the probe.
func awaitIdle(t *testing.T, root string) {
	m := mountOf(root)
	check(t, m.slots.Acquire(t.Context(), maxCalls))
	m.slots.Release(maxCalls)
	eventually(t, func() bool { return m.probing.Load() == nil })
}

func TestHungDirectory_OpensAndHonorsContexts(t *testing.T) {
	root := t.TempDir()
	url := newStoreWithID(t, root)
	blobtest.Hang(t, root)
	s := openStore(t, url)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := s.Stat(ctx, "a/b"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want DeadlineExceeded", err)
	}
}

func TestHungDirectory_OutageWaitReportsAndContinues(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, newStoreWithID(t, root))
	s.retry.timeout = 30 * time.Millisecond
	resume := blobtest.Hang(t, root)
	var reports []error
	ctx := WithOutageWait(t.Context(), func(err error) {
		reports = append(reports, err)
		resume()
	})
	check(t, errorOf(s.PutContent(ctx, "c/", strings.NewReader("result"), "", "")))
	if !errors.Is(reports[0], ErrUnavailable) || reports[len(reports)-1] != nil {
		t.Errorf("reports = %v, want ErrUnavailable first and nil last", reports)
	}
}

func TestHungDirectory_ReadOfAnOpenFile(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, newStoreWithID(t, root))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	r, err := s.OpenOnce(ctx, "a/b")
	check(t, err)
	file := r.(*fileBody)
	file.retry.timeout = 30 * time.Millisecond
	resume := blobtest.Hang(t, root)
	file.mu.Lock() // blocks the read where the kernel would
	buffer := make([]byte, 4)
	if n, err := r.Read(buffer); n != 0 || !errors.Is(err, ErrUnavailable) {
		t.Errorf("Read = %d, %v, want 0 and ErrUnavailable", n, err)
	}
	check(t, r.Close())
	file.mu.Unlock()
	resume()
	awaitIdle(t, root)
	if string(buffer) != "\x00\x00\x00\x00" {
		t.Errorf("the abandoned read wrote %q to its caller's buffer", buffer)
	}
}

func TestSlowDirectory_IsNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, newStoreWithID(t, t.TempDir()))
		check(t, s.mutate(t.Context(), s.retry.timeout, func(ctx context.Context) error {
			time.Sleep(5 * time.Minute) // a sync on a busy server
			return ctx.Err()
		}))
	})
}

func TestCall_BoundsBlockedThreads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		hung := make(chan struct{})
		defer close(hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var blocked atomic.Int32
		var callers sync.WaitGroup
		for range 3 * maxCalls {
			callers.Go(func() {
				_, err := callAbandonable(ctx, root, defaultBackoff, func(context.Context) (any, error) { blocked.Add(1); <-hung; return nil, nil })
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v, want DeadlineExceeded", err)
				}
			})
		}
		callers.Wait()
		if blocked.Load() != maxCalls {
			t.Errorf("%d calls are blocked, want %d", blocked.Load(), maxCalls)
		}
	})
}

func TestAbandonedWrite_IsNeverPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		hung := make(chan struct{})
		s := openStore(t, newStoreWithID(t, root))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		content := readerFunc(func([]byte) (int, error) { <-hung; return 0, io.EOF })
		if err := s.mutate(ctx, 0, func(ctx context.Context) error { return s.backend.create(ctx, "a/late", content, "") }); err == nil {
			t.Fatal("the blocked write succeeded")
		}
		if left, err := os.ReadDir(filepath.Join(root, partialDir)); len(left) > 0 || err != nil {
			t.Errorf("partial files = %v, %v, want none", left, err)
		}
		close(hung)
		synctest.Wait()
		if _, err := s.Stat(t.Context(), "a/late"); !errors.Is(err, ErrNotFound) {
			t.Errorf("got %v, want no object", err)
		}
	})
}

func TestAbandonedRemoval_PrecedesLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		s := openStore(t, newStoreWithID(t, root))
		s.retry = defaultBackoff
		a, err := s.PutContent(t.Context(), "c/", strings.NewReader("shard"), "", "")
		check(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = s.mutate(ctx, 0, func(ctx context.Context) error {
			return s.backend.(directory).change(ctx, func() error {
				time.Sleep(10 * time.Second)
				return os.Remove(filepath.Join(root, a.Key))
			})
		})
		if err == nil {
			t.Fatal("the removal was not abandoned")
		}
		check(t, errorOf(s.PutContent(t.Context(), "c/", strings.NewReader("shard"), "", "")))
		time.Sleep(time.Minute)
		check(t, errorOf(s.Stat(t.Context(), a.Key)))
	})
}

func TestRemount_EndsAnOutage(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, newStoreWithID(t, root))
	stuck := &probe{time.Now().Add(-time.Hour), mountIDsAlong(root)}
	mountOf(root).probing.Store(stuck)
	mountOf(root).lastResponse.Store(nil)
	if _, err := s.Stat(t.Context(), "a/b"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v before the remount, want ErrUnavailable", err)
	}
	stuck.mountIDs += "detached"
	check(t, errorOf(s.Stat(t.Context(), "a/b")))
}

func TestRemount_ResumesARequestThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		hung := make(chan struct{})
		defer close(hung)
		s := openStore(t, newStoreWithID(t, root))
		stuck := &probe{time.Now(), mountIDsAlong(root)}
		mountOf(root).probing.Store(stuck)
		ctx, cancel := context.WithTimeout(WithOutageWait(t.Context(), func(error) {}), time.Hour)
		defer cancel()
		var attempts atomic.Int32
		time.AfterFunc(time.Minute, func() { mountOf(root).probing.Store(&probe{stuck.started, "detached"}) })
		check(t, s.mutate(ctx, 0, func(context.Context) error {
			if attempts.Add(1) == 1 {
				<-hung
			}
			return nil
		}))
	})
}

func TestBusyDirectory_IsNotAnOutageWhileWritesComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		s := openStore(t, newStoreWithID(t, root))
		mountOf(root).probing.Store(&probe{time.Now(), mountIDsAlong(root)}) // a probe that is queued behind the data
		check(t, s.mutate(t.Context(), 0, func(ctx context.Context) error {
			for range 100 {
				time.Sleep(s.retry.timeout / 2)
				if err := s.backend.(directory).change(ctx, func() error { return nil }); err != nil {
					return err
				}
			}
			return nil
		}))
	})
}

func TestMonitor_QueueOfSlowCallsIsNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, newStoreWithID(t, t.TempDir()))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var calls sync.WaitGroup
		for range 2 * maxCalls {
			calls.Go(func() { s.attemptOnly(ctx, 0, func(context.Context) error { time.Sleep(2 * outageAfter); return nil }) })
		}
		synctest.Wait()
		go NewMonitor(s).Run(ctx, func(err error) { t.Errorf("the monitor reported %v, want no outage", err) })
		calls.Wait()
	})
}

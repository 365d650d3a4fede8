package blob

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/gangd/gangd/internal/retry"
)

// outageAfter is how long probes must fail, or one stay unanswered, to count as an outage.
const outageAfter = 5 * time.Second

type (
	monitorKey struct{}
	pingKey    struct{}
)

// Monitor probes a store, so that interactive requests need not each discover an outage.
type Monitor struct {
	store *Store
	limit time.Duration

	mu sync.Mutex
	// up is canceled with the cause of an outage when one starts, and is replaced when the outage is over.
	up   context.Context
	fail context.CancelCauseFunc
}

// NewMonitor returns a monitor that assumes a healthy store until Run finds otherwise.
func NewMonitor(s *Store) *Monitor {
	m := &Monitor{store: s, limit: outageAfter}
	m.up, m.fail = context.WithCancelCause(context.Background())
	return m
}

// FailFast returns a context whose requests fail with ErrUnavailable during an outage, including
// those in progress. Background work should not use it: it can wait for a store that is only slow.
func (m *Monitor) FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// Err returns the cause of the current outage, or nil.
func (m *Monitor) Err() error { return context.Cause(m.upContext()) }

func (m *Monitor) upContext() context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.up
}

// Run probes until ctx ends. It calls changed when Err has a new value.
func (m *Monitor) Run(ctx context.Context, changed func(error)) {
	_, local := m.store.creator.(directory)
	for healthy, failed := time.Now(), false; ; {
		timeout := m.limit
		if !local && !failed { // one stalled connection is no outage
			timeout /= 2
		}
		err := m.probe(ctx, timeout)
		pause := m.limit / 10
		failed = err != nil
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			pause = m.limit * 2 / 5
			healthy = time.Now().Add(pause)
		}
		if err == nil || errors.Is(err, ErrWrongStore) || time.Since(healthy) >= m.limit {
			if m.set(err) {
				changed(err)
			}
		}
		_ = retry.Sleep(ctx, pause) // the next iteration notices that ctx is done
	}
}

func (m *Monitor) set(err error) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if fmt.Sprint(err) == fmt.Sprint(context.Cause(m.up)) {
		return false
	}
	if m.up.Err() != nil {
		m.up, m.fail = context.WithCancelCause(context.Background())
	}
	if err != nil {
		m.fail(err)
	}
	return true
}

// probe checks the store once. Its error message stays the same for as long as the cause does.
func (m *Monitor) probe(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, pingKey{}, true), timeout)
	defer cancel()
	err := m.store.once(ctx, 0, m.store.ping)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrWrongStore):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case ctx.Err() != nil || errors.Is(err, ErrUnavailable):
		return fmt.Errorf("%w: %s does not respond", ErrUnavailable, m.store.url)
	}
	return fmt.Errorf("%w: %s: %v", ErrUnavailable, m.store.url, withoutRequest(err))
}

// ping makes a cheap request to the store. In a bucket it reads an object that need not exist.
func (s *Store) ping(ctx context.Context) error {
	if d, local := s.creator.(directory); local {
		touch(d.root, func() {})
		return nil
	}
	r, err := s.bucket.NewReader(ctx, IDKey, &gocloud.ReaderOptions{BeforeRead: func(as func(any) bool) error {
		var options *[]func(*s3.Options)
		if as(&options) { // the SDK's retries would turn every failure into a timeout
			*options = append(*options, func(o *s3.Options) { o.RetryMaxAttempts = 1 })
		}
		return nil
	}})
	discard(r, err)
	if errorCode(err) == gcerrors.NotFound && s3Code(err) != "NoSuchBucket" {
		return nil
	}
	return err
}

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

// outageAfter is how long probes must fail, or one probe must stay unanswered, before that counts as an outage.
const outageAfter = 5 * time.Second

type (
	monitorKey struct{}
	pingKey    struct{}
)

// Monitor probes a store, so that interactive requests need not each discover an outage.
type Monitor struct {
	store       *Store
	outageAfter time.Duration

	mu sync.Mutex
	// upCtx is canceled with the cause of an outage when one starts, and is replaced when the outage is over.
	upCtx context.Context
	fail  context.CancelCauseFunc
}

// NewMonitor returns a monitor that assumes a healthy store until Run finds otherwise.
func NewMonitor(s *Store) *Monitor {
	m := &Monitor{store: s, outageAfter: outageAfter}
	m.upCtx, m.fail = context.WithCancelCause(context.Background())
	return m
}

// FailFast returns a context whose requests fail with ErrUnavailable during an outage, including those in progress.
// Background work should not use it, because such work can afford to wait for a store that is only slow.
func (m *Monitor) FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// Err returns the cause of the current outage, or nil.
func (m *Monitor) Err() error { return context.Cause(m.upContext()) }

func (m *Monitor) upContext() context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.upCtx
}

// Run probes until ctx ends. It calls changed when Err has a new value.
func (m *Monitor) Run(ctx context.Context, changed func(error)) {
	_, isDirectory := m.store.backend.(directory)
	for healthyUntil, failed := time.Now(), false; ; {
		timeout := m.outageAfter
		if !isDirectory && !failed { // retry sooner, because one stalled connection is not an outage
			timeout /= 2
		}
		err := m.probe(ctx, timeout)
		pause := m.outageAfter / 10
		failed = err != nil
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			pause = m.outageAfter * 2 / 5
			healthyUntil = time.Now().Add(pause)
		}
		if err == nil || errors.Is(err, ErrWrongStore) || time.Since(healthyUntil) >= m.outageAfter {
			if m.setOutage(err) {
				changed(err)
			}
		}
		_ = retry.Sleep(ctx, pause) // the next iteration notices that ctx is done
	}
}

func (m *Monitor) setOutage(err error) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if fmt.Sprint(err) == fmt.Sprint(context.Cause(m.upCtx)) {
		return false
	}
	if m.upCtx.Err() != nil {
		m.upCtx, m.fail = context.WithCancelCause(context.Background())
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
	err := m.store.attemptOnly(ctx, 0, m.store.ping)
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
	if d, isDirectory := s.backend.(directory); isDirectory {
		probeFileSystem(d.root, func() {})
		return nil
	}
	r, err := s.bucket.NewReader(ctx, IDKey, &gocloud.ReaderOptions{BeforeRead: func(as func(any) bool) error {
		var options *[]func(*s3.Options)
		if as(&options) { // disable the SDK's retries, which would turn every failure into a timeout
			*options = append(*options, func(o *s3.Options) { o.RetryMaxAttempts = 1 })
		}
		return nil
	}})
	closeAbandoned(r, err)
	if errorCode(err) == gcerrors.NotFound && s3Code(err) != "NoSuchBucket" {
		return nil
	}
	return err
}

package blob

import (
	"cmp"
	"context"
	"time"
)

// query makes a request, with retries. Each attempt on a bucket times out after timeout, unless that is 0. On a
// directory, try runs through callAbandonable, so it may outlive the request, and must not write to its caller's
// memory.
func query[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (value T, err error) {
	err = s.retry.do(ctx, func() (err error) {
		value, err = attempt(ctx, s, timeout, try)
		return err
	})
	return value, err
}

// mutate is like query, for a request that changes the store. Each attempt first waits for the write gate.
func (s *Store) mutate(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	return s.retry.do(ctx, func() error {
		if err := awaitGate(ctx); err != nil {
			return err
		}
		return s.attemptOnly(ctx, timeout, try)
	})
}

// attemptOnly is like attempt, for a request without a result.
func (s *Store) attemptOnly(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	_, err := attempt(ctx, s, timeout, func(ctx context.Context) (any, error) { return nil, try(ctx) })
	return err
}

// attempt makes a request once. It checks a directory's ID before and after, because the store can be mounted or
// unmounted during the request. A request that succeeded may therefore be repeated.
func attempt[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (T, error) {
	d, _ := s.backend.(directory)
	return runBounded(ctx, s, timeout, func(ctx context.Context) (none T, _ error) {
		if err := d.checkID(); err != nil {
			return none, err
		}
		value, err := try(ctx)
		if idErr := d.checkID(); idErr != nil {
			closeAbandoned(value, err)
			return none, idErr
		}
		return value, err
	})
}

// runBounded runs try so that an unresponsive store cannot block the caller.
func runBounded[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (value T, err error) {
	if m, ok := ctx.Value(monitorKey{}).(*Monitor); ok {
		up := m.upContext()
		if up.Err() != nil {
			return value, context.Cause(up)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(up, cancel)()
		defer func() {
			if err != nil {
				err = cmp.Or(context.Cause(up), err)
			}
		}()
	}
	if d, isDirectory := s.backend.(directory); isDirectory {
		return callAbandonable(ctx, d.root, s.retry, try)
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return try(ctx)
}

package blob

import (
	"cmp"
	"context"
	"time"
)

// query makes a request, with retries. Each attempt on a bucket ends after timeout, unless that is 0.
// On a directory, try follows the rules of call.
func query[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (value T, err error) {
	err = s.retry.do(ctx, func() (err error) {
		value, err = attempt(ctx, s, timeout, try)
		return err
	})
	return value, err
}

// mutate is query for a request that changes the store.
func (s *Store) mutate(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	return s.retry.do(ctx, func() error {
		if err := awaitGate(ctx); err != nil {
			return err
		}
		return s.once(ctx, timeout, try)
	})
}

// once is attempt for a request without a result.
func (s *Store) once(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	_, err := attempt(ctx, s, timeout, func(ctx context.Context) (any, error) { return nil, try(ctx) })
	return err
}

// attempt checks a directory's ID before and after a request, because a mount can come or go during
// it. A request that succeeded may therefore be repeated.
func attempt[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (T, error) {
	d, _ := s.creator.(directory)
	return bounded(ctx, s, timeout, func(ctx context.Context) (none T, _ error) {
		if err := d.checkID(); err != nil {
			return none, err
		}
		value, err := try(ctx)
		if wrong := d.checkID(); wrong != nil {
			discard(value, err)
			return none, wrong
		}
		return value, err
	})
}

// bounded runs try so that an unresponsive store cannot block the caller.
func bounded[T any](ctx context.Context, s *Store, timeout time.Duration, try func(context.Context) (T, error)) (value T, err error) {
	if m, ok := ctx.Value(monitorKey{}).(*Monitor); ok {
		up := m.period()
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
	if d, local := s.creator.(directory); local {
		return call(ctx, d.root, s.retry, try)
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return try(ctx)
}

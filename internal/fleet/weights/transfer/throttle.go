package transfer

import (
	"context"
	"fmt"
	"io"
	"time"

	"golang.org/x/time/rate"
)

const (
	// chunkBytes is the most that is sent or received between two checks of the bandwidth cap.
	chunkBytes = 256 << 10
	// burstTime sets the limiter's burst size, as a duration at the capped rate. Bursts make up for imprecise timers.
	burstTime = 20 * time.Millisecond
)

// throttle caps one direction of all transfers of a node.
type throttle struct{ limiter *rate.Limiter }

func newThrottle() *throttle { return &throttle{rate.NewLimiter(rate.Inf, chunkBytes)} }

// set changes the cap; 0 removes it.
func (t *throttle) set(bytesPerSecond int64) {
	if bytesPerSecond <= 0 {
		t.limiter.SetLimit(rate.Inf)
		return
	}
	t.limiter.SetBurst(max(chunkBytes, int(float64(bytesPerSecond)*burstTime.Seconds())))
	t.limiter.SetLimit(rate.Limit(bytesPerSecond))
}

func (t *throttle) wait(ctx context.Context, bytes int) error { return t.limiter.WaitN(ctx, bytes) }

// body is a response body that is read within the bandwidth cap, and canceled if its source stops sending.
type body struct {
	io.ReadCloser
	ctx          context.Context
	cancel       context.CancelCauseFunc
	silenceTimer *time.Timer
	timeout      time.Duration
	limit        *throttle
	count        func(bytes int)
}

func openBody(ctx context.Context, timeout time.Duration, limit *throttle, count func(int), open opener) (*body, error) {
	b := &body{timeout: timeout, limit: limit, count: count}
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	b.silenceTimer = time.AfterFunc(timeout, func() { b.cancel(fmt.Errorf("no data for %s", timeout)) })
	defer b.silenceTimer.Stop()
	var err error
	b.ReadCloser, err = open(b.ctx)
	if err != nil {
		b.cancel(err)
		return nil, context.Cause(b.ctx)
	}
	return b, nil
}

func (b *body) Read(p []byte) (int, error) {
	b.silenceTimer.Reset(b.timeout)
	n, err := b.ReadCloser.Read(p[:min(len(p), chunkBytes)])
	b.silenceTimer.Stop()
	b.count(n)
	if b.limit.wait(b.ctx, n) != nil {
		err = context.Cause(b.ctx)
	}
	return n, err
}

func (b *body) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

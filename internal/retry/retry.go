// Package retry configures github.com/cenkalti/backoff for gangd's I/O loops. Code that retries for a limited time
// passes one of these schedules to backoff.Retry. A loop that reconnects forever calls NextBackOff, Reset and Sleep
// itself.
package retry

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Exponential returns delays that double from first up to limit.
func Exponential(first, limit time.Duration) *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{InitialInterval: first, MaxInterval: limit, Multiplier: 2}
}

// Jittered returns random delays of 50 to 100 percent of Exponential's, so that
// clients that failed together do not retry together.
func Jittered(first, limit time.Duration) *backoff.ExponentialBackOff {
	b := Exponential(first*3/4, limit*3/4)
	b.RandomizationFactor = 1.0 / 3
	return b
}

// Sleep waits for delay. It returns ctx's error if ctx ends first.
func Sleep(ctx context.Context, delay time.Duration) error {
	// An expired timer runs on its caller's thread. Under synctest, that can crash the race
	// detector, because all timers of a bubble share one race context.
	if delay <= 0 {
		return ctx.Err()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(delay):
		return nil
	}
}

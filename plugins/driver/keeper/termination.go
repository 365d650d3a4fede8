package keeper

import (
	"context"
	"syscall"
	"time"
)

// stop performs Sweep: SIGTERM, then SIGKILL for whatever is left after grace.
func (r *ranks) stop(ctx context.Context, grace time.Duration) error {
	r.closeSpawns(syscall.SIGTERM)
	if grace > 0 {
		if err := r.signal(syscall.SIGTERM); err != nil {
			r.log.Warn("failed to send SIGTERM", "error", err)
		}
	}
	return killUntilGone(ctx, &terminator{killAt: time.Now().Add(grace)}, r.log, r.remaining, r.killEach)
}

package task

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video/validation"
)

// offerDecoders returns the number of videos that the node can decode concurrently. The number is 0 until a self-test
// passes. The test is repeated, because ffmpeg may be installed later.
func (d *Driver) offerDecoders(ctx context.Context, c nodeConfig) *atomic.Uint32 {
	slots := new(atomic.Uint32)
	go func() {
		for first := true; c.VideoDecoders > 0 && (first || retry.Sleep(ctx, time.Minute) == nil); first = false {
			err := validation.SelfTest(ctx)
			if err == nil {
				slots.Store(uint32(c.VideoDecoders))
				mailbox.Notify(d.changed)
				return
			} else if first {
				d.log.Info("this node cannot validate videos", "error", err)
			}
		}
	}()
	return slots
}

func defaultDecoders() int { return min(max(2, runtime.NumCPU()/4), link.MaxDecoders) }

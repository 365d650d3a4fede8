package keeper

import (
	"context"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

const (
	memoryPoll       = 50 * time.Millisecond
	minMemoryReserve = 32 << 20
)

// memoryWatch tells the machine how near a lane that parks is to its memory limit.
type memoryWatch struct {
	// reserveBytes is what the ranks can still allocate while an eviction is in progress.
	reserveBytes int64

	mu     sync.Mutex // keeps the samples in order
	posted int64
}

// memoryReserve comes out of the runner's part of the limit, so that the whole budget stays usable.
func memoryReserve(limitBytes, budgetBytes int64) int64 {
	return max((limitBytes-budgetBytes)/8, minMemoryReserve)
}

func (r *ranks) watchMemory(ctx context.Context) {
	for r.group.Memory != "" && retry.Sleep(ctx, memoryPoll) == nil {
		r.sampleMemory()
	}
}

// sampleMemory posts the headroom if it has changed, or is used up.
func (r *ranks) sampleMemory() {
	if r.group.Memory == "" {
		return
	}
	w := &r.models.memory
	w.mu.Lock()
	defer w.mu.Unlock()
	used, err := r.group.UnreclaimableBytes()
	if err != nil {
		r.log.Debug("failed to sample the lane's memory", "error", err)
		return
	}
	if headroom := r.cfg.MemoryBytes - w.reserveBytes - used; headroom != w.posted || headroom < 0 {
		w.posted = headroom
		r.post(machine.MemorySampled{HeadroomBytes: headroom})
	}
}

package models

import (
	"context"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

const (
	memoryPollInterval = 50 * time.Millisecond
	minMemoryReserve   = 32 << 20
)

// memoryWatch reports to the machine how close a lane that parks is to its memory limit.
type memoryWatch struct {
	// reserveBytes is subtracted from the headroom, so that the ranks can still allocate memory while an eviction is
	// in progress.
	reserveBytes int64

	mu             sync.Mutex // keeps the samples in order
	postedHeadroom int64
}

func (p *Parking) watchMemory(ctx context.Context) {
	for p.Group.Memory != "" && retry.Sleep(ctx, memoryPollInterval) == nil {
		p.sampleMemory()
	}
}

// sampleMemory posts the headroom if it has changed, or is used up.
func (p *Parking) sampleMemory() {
	if p.Group.Memory == "" {
		return
	}
	w := &p.memory
	w.mu.Lock()
	defer w.mu.Unlock()
	used, err := p.Group.UnreclaimableBytes()
	if err != nil {
		p.Log.Debug("failed to sample the lane's memory", "error", err)
		return
	}
	if headroom := p.Lane.MemoryBytes - w.reserveBytes - used; headroom != w.postedHeadroom || headroom < 0 {
		w.postedHeadroom = headroom
		p.Post(machine.MemorySampled{HeadroomBytes: headroom})
	}
}

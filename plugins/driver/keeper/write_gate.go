package keeper

import (
	"context"
	"sync"
	"time"
)

// writeGate blocks changes to the blob store while the keeper is out of contact with the leader.
type writeGate struct {
	mu       sync.Mutex
	until    time.Time
	extended chan struct{} // nil unless a goroutine is waiting
}

func (g *writeGate) openUntil(t time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t.After(g.until) && g.extended != nil {
		close(g.extended)
		g.extended = nil
	}
	g.until = t
}

// wait returns once the gate is open, or with the error of ctx.
func (g *writeGate) wait(ctx context.Context) error {
	for {
		g.mu.Lock()
		if time.Now().Before(g.until) {
			g.mu.Unlock()
			return nil
		}
		if g.extended == nil {
			g.extended = make(chan struct{})
		}
		extended := g.extended
		g.mu.Unlock()
		select {
		case <-extended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

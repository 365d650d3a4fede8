package console

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	// A snapshot's lifetime grows with the number of nodes and gangs, and so with its cost. Snapshots then take a
	// constant share of the leader's time.
	minLifetime     = 500 * time.Millisecond
	lifetimePerItem = 250 * time.Microsecond // for each node and each gang

	snapshotTimeout = 10 * time.Second
)

// Lifetime is how long the snapshot is served.
func (s *Snapshot) Lifetime() time.Duration {
	return max(minLifetime, time.Duration(len(s.nodes)+len(s.gangs))*lifetimePerItem)
}

// Cache takes snapshots on demand. While nobody uses the console, it does no work and holds no memory.
type Cache struct {
	source  Source
	loads   singleflight.Group
	current atomic.Pointer[Snapshot]
}

// NewCache returns an empty cache.
func NewCache(source Source) *Cache { return &Cache{source: source} }

// Get returns the current snapshot. Concurrent callers wait for the same new one.
func (c *Cache) Get(ctx context.Context) (*Snapshot, error) {
	select {
	case result := <-c.loads.DoChan("", func() (any, error) { return c.load() }):
		return result.Val.(*Snapshot), result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// load returns the cached snapshot, or takes a new one. It uses its own context, so that one client's disconnect does
// not fail the others.
func (c *Cache) load() (*Snapshot, error) {
	if s := c.current.Load(); s != nil {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), snapshotTimeout)
	defer cancel()
	s, err := takeSnapshot(ctx, c.source)
	if err != nil {
		return nil, err
	}
	c.current.Store(s)
	time.AfterFunc(s.Lifetime(), func() { c.current.Store(nil) })
	return s, nil
}

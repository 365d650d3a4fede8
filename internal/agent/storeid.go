package agent

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/store/blob"
)

// storeIDInterval is how soon an agent notices that a file system was mounted over its store.
const storeIDInterval = 5 * time.Second

// storeID caches the ID of this agent's file:// store, so that a hung mount blocks no order to a node.
type storeID struct {
	store *blob.Store
	log   hclog.Logger
	id    atomic.Value // string
}

// get is empty for a bucket, and while the store cannot be read. Nothing is compared then.
func (s *storeID) get() string {
	id, _ := s.id.Load().(string)
	return id
}

func (s *storeID) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storeIDInterval)
	defer cancel()
	id, err := s.store.EnsureID(ctx)
	if err != nil {
		s.log.Debug("failed to read the ID of the blob store; will retry", "error", err)
	}
	s.id.Store(id)
}

func (s *storeID) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(storeIDInterval):
			s.refresh(ctx)
		}
	}
}

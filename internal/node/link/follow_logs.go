package link

import (
	"context"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	// followFor is how long a keeper uploads its log every second after a FollowLog order.
	followFor = 10 * time.Second
	// refollowAfter is the minimum time between two FollowLog orders.
	refollowAfter = followFor / 2
	// logStoredWait is how long a reader waits for a keeper to upload its earlier output, when nobody was following
	// that log yet.
	logStoredWait = 2 * time.Second
)

// logFollowing tracks the FollowLog orders sent on one keeper stream. A new stream, as after a failover, starts over.
type logFollowing struct {
	mu        sync.Mutex
	orderedAt time.Time
	// stale is a context that lasts while the stored log may be out of date. It ends when the keeper confirms that it
	// has uploaded its earlier output, or after logStoredWait. markFresh cancels it.
	stale     context.Context
	markFresh context.CancelFunc
}

// FollowLogs orders keepers to upload their logs every second, for the next followFor. It returns once the store has
// what their ranks printed until about a second ago. It skips disconnected keepers, and waits at most logStoredWait
// for a slow one.
func (s *Server) FollowLogs(ctx context.Context, keepers []Keeper) {
	var waits []<-chan struct{}
	for _, keeper := range keepers {
		s.mu.Lock()
		k := s.keepers[keeper]
		s.mu.Unlock()
		if k != nil && k.logs != nil {
			waits = append(waits, k.logs.follow(k.ctx, k.execs))
		}
	}
	for _, stored := range waits {
		select {
		case <-stored:
		case <-ctx.Done():
			return
		}
	}
}

// follow queues an order if one is due. The returned channel is closed when readers can stop waiting.
func (f *logFollowing) follow(stream context.Context, queue chan<- *linkpb.KeeperOrder) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	age := time.Since(f.orderedAt)
	if age < refollowAfter {
		return f.stale.Done()
	}
	if age >= followFor {
		f.stale, f.markFresh = context.WithTimeout(stream, logStoredWait)
	}
	order := &linkpb.FollowLog{ForMillis: uint32(followFor.Milliseconds())}
	select {
	case queue <- &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_FollowLog{FollowLog: order}}:
		f.orderedAt = time.Now()
	default: // the next read tries again
		f.markFresh()
	}
	return f.stale.Done()
}

// confirm handles the keeper's LogStored report. It ignores a report that was not requested.
func (f *logFollowing) confirm() {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.markFresh != nil {
		f.markFresh()
	}
}

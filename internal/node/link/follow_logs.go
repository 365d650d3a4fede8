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
	// refollowAfter is the least time between two such orders.
	refollowAfter = followFor / 2
	// logStoredWait is how long readers wait for a keeper whose log was not followed.
	logStoredWait = 2 * time.Second
)

// logFollowing is what a keeper's stream has been told about readers. A new stream, as after a failover, starts over.
type logFollowing struct {
	mu      sync.Mutex
	ordered time.Time
	// stale ends when the store has the output from before the log was followed, or after logStoredWait.
	stale context.Context
	fresh context.CancelFunc
}

// FollowLogs has keepers upload their logs every second for a while. It returns once the store has what
// their ranks printed until about a second ago. It does not wait for a keeper that is disconnected, nor long for a slow one.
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

// follow queues an order if one is due. The result is closed when readers should wait no longer.
func (f *logFollowing) follow(stream context.Context, queue chan<- *linkpb.KeeperOrder) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	age := time.Since(f.ordered)
	if age < refollowAfter {
		return f.stale.Done()
	}
	if age >= followFor {
		f.stale, f.fresh = context.WithTimeout(stream, logStoredWait)
	}
	order := &linkpb.FollowLog{ForMillis: uint32(followFor.Milliseconds())}
	select {
	case queue <- &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_FollowLog{FollowLog: order}}:
		f.ordered = time.Now()
	default: // the next read tries again
		f.fresh()
	}
	return f.stale.Done()
}

// confirm takes the keeper's answer. It ignores one that was not requested.
func (f *logFollowing) confirm() {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fresh != nil {
		f.fresh()
	}
}

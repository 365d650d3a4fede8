package consul

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// Term is one period of leadership. It keeps the lock until Resign, for as long as the process
// runs and reaches Consul. Its methods are safe for concurrent use.
type Term struct {
	*candidacy

	// mu serializes commits, because each depends on the log position after the previous one.
	mu    sync.Mutex
	chain *Chain

	endOnce sync.Once
	lost    chan struct{}
}

// Fence returns the fencing token that every write and command of the term carries.
func (t *Term) Fence() gang.Fence { return t.chain.Fence() }

// SealKey returns the key with which a later leader can verify that this term was genuine.
func (t *Term) SealKey() gang.SealKey { return t.chain.SealKey() }

// Lost returns a channel that is closed when the lock is lost, or must be presumed lost: another agent holds it,
// Consul was restored from a snapshot, no heartbeat was written for contactTimeout, or the outcome of a commit stayed
// unknown. Resign also closes it.
func (t *Term) Lost() <-chan struct{} { return t.lost }

// Resign ends the term and releases the lock, so that another agent can take over within milliseconds.
func (t *Term) Resign(ctx context.Context) error {
	t.finish()
	s := t.store
	_, err := s.transact(ctx, api.TxnOps{{KV: &api.KVTxnOp{
		Verb: api.KVUnlock, Key: s.prefix + leaderKey, Session: t.session, Value: []byte("{}"),
	}}})
	s.destroySession(ctx, t.session)
	if err != nil {
		return fmt.Errorf("resign leadership: %w", err)
	}
	return nil
}

// finish ends the term in this process. Consul releases the session and lock when the health check expires, or when
// this agent next campaigns.
func (t *Term) finish() {
	t.endOnce.Do(func() {
		close(t.lost)
		t.stopCheck()
	})
}

func (t *Term) start() {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-t.lost
		cancel()
	}()
	go t.watch(ctx)
	go t.sendHeartbeats(ctx)
}

// restorePoll limits how long a restore goes unnoticed. Consul interrupts blocking queries when it restores a
// snapshot, but the restore may fall between two of them.
const restorePoll = time.Second

// watch ends the term when its session no longer holds the lock, or Consul was restored from a
// snapshot. The snapshot may contain the session, so an idle leader would not notice otherwise.
func (t *Term) watch(ctx context.Context) {
	var index uint64
	for ctx.Err() == nil {
		opts := &api.QueryOptions{RequireConsistent: true, WaitIndex: index, WaitTime: restorePoll}
		pair, meta, err := t.store.get(ctx, leaderKey, opts)
		if err != nil {
			index = 0
			_ = retry.Sleep(ctx, retryMin) // fails only if ctx ends
			continue
		}
		if pair == nil || pair.Session != t.session || t.hasDiverged(ctx) {
			if ctx.Err() == nil {
				t.store.log.Warn("leadership lost", "fence", t.Fence())
			}
			t.finish()
			return
		}
		index = nextIndex(index, meta.LastIndex)
	}
}

// hasDiverged reports whether Consul's state differs from what this term last wrote. It does not block commits, and
// reports false if one succeeded meanwhile, because commits make the same check.
func (t *Term) hasDiverged(ctx context.Context) bool {
	before := t.settledChain()
	opts := &api.QueryOptions{RequireConsistent: true}
	epoch, _, err := t.store.get(ctx, epochKey, opts)
	if err != nil {
		return false
	}
	head, _, err := t.store.get(ctx, headKey, opts)
	return err == nil && before.Diverged(epoch, head) && t.settledChain().headIndex == before.headIndex
}

// settledChain copies the chain at a moment when no commit is in flight.
func (t *Term) settledChain() Chain {
	t.mu.Lock()
	defer t.mu.Unlock()
	return *t.chain
}

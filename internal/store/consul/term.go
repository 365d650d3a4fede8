package consul

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// Term is one period of leadership. It keeps the lock until Resign, for as long as the process
// runs and reaches Consul. Its methods are safe for concurrent use.
type Term struct {
	*candidacy

	// mu admits one commit at a time: each goes on from where the last ended.
	mu    sync.Mutex
	chain *Chain

	end  sync.Once
	lost chan struct{}
}

// Fence is what every write and order of the term carries.
func (t *Term) Fence() gang.Fence { return t.chain.Fence() }

// SealKey proves to a later leader that a term was.
func (t *Term) SealKey() gang.SealKey { return t.chain.SealKey() }

// Lost is closed when the lock is known to be lost or must be taken for lost:
// another holds it, Consul was restored from a snapshot, no heartbeat was written for unheardLimit, or
// the outcome of a commit stayed unknown. It is closed by Resign too.
func (t *Term) Lost() <-chan struct{} { return t.lost }

// Resign hands the leadership over: the next agent has it within
// milliseconds.
func (t *Term) Resign(ctx context.Context) error {
	t.finish()
	s := t.store
	_, err := s.transact(ctx, api.TxnOps{{KV: &api.KVTxnOp{
		Verb: api.KVUnlock, Key: s.prefix + leaderKey, Session: t.session, Value: []byte("{}"),
	}}})
	t.destroySession(ctx)
	if err != nil {
		return fmt.Errorf("resign leadership: %w", err)
	}
	return nil
}

// finish ends the term in this process. What it held in Consul goes with its
// check, or at the next campaign of this agent.
func (t *Term) finish() {
	t.end.Do(func() {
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

// watch ends the term when another session holds the lock, or none, and when Consul was set
// back, which a leader that has nothing to write would not notice. Its session may well be in
// the snapshot. A restore ends all queries that wait, so that it is seen at once.
func (t *Term) watch(ctx context.Context) {
	var index uint64
	for ctx.Err() == nil {
		opts := &api.QueryOptions{RequireConsistent: true, WaitIndex: index, WaitTime: watchTime}
		pair, meta, err := t.store.get(ctx, leaderKey, opts)
		if err != nil {
			index = 0
			_ = retry.Sleep(ctx, retryMin) // only ends early
			continue
		}
		if pair == nil || pair.Session != t.session || t.outlived(ctx) {
			if ctx.Err() == nil {
				t.store.log.Warn("leadership lost", "fence", t.Fence())
			}
			t.finish()
			return
		}
		index = nextIndex(index, meta.LastIndex)
	}
}

// outlived reports whether Consul is not as this term left it.
func (t *Term) outlived(ctx context.Context) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	opts := &api.QueryOptions{RequireConsistent: true}
	epoch, _, err := t.store.get(ctx, epochKey, opts)
	if err != nil {
		return false
	}
	head, _, err := t.store.get(ctx, headKey, opts)
	return err == nil && t.chain.Outlived(epoch, head)
}

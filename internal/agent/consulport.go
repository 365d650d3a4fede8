package agent

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/store/consul"
)

// consulPort adapts the Consul store to leader.Store.
type consulPort struct{ store *consul.Store }

// Campaign implements leader.Store.
func (p consulPort) Campaign(ctx context.Context) (leader.Term, error) {
	return p.store.Campaign(ctx)
}

// Load implements leader.Store.
func (p consulPort) Load(ctx context.Context, prefix string) ([]recovery.KV, error) {
	found, err := p.store.Load(ctx, prefix)
	return recoveryRecords(found), err
}

func recoveryRecords(found []consul.KV) []recovery.KV {
	out := make([]recovery.KV, len(found))
	for i, kv := range found {
		out[i] = recovery.KV{Key: kv.Key, Value: kv.Value, Read: kv.Decoded}
	}
	return out
}

// mirrorPort adapts a Consul mirror to leader.Follower, which keeps a follower's copy of the records.
type mirrorPort struct{ *consul.Mirror }

// Take implements leader.Follower.
func (p mirrorPort) Take(ctx context.Context) ([]recovery.KV, error) {
	found, err := p.Mirror.Take(ctx)
	return recoveryRecords(found), err
}

package consul

import (
	"context"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

// followRest is the least time between two reads of what is followed: of a prefix that
// holds nothing, Consul tells news with every write of any key.
const followRest = 100 * time.Millisecond

// Follow sends all keys that begin with prefix, now and after each change, until ctx
// ends. Consul may be away in between: what was sent last stands until it is back.
func (s *Store) Follow(ctx context.Context, prefix string, send func([]KV)) error {
	var index uint64
	again := s.backoff("failed to watch prefix " + s.prefix + prefix)
	for ctx.Err() == nil {
		pairs, next, err := s.news(ctx, prefix, index)
		if err != nil {
			index = 0
			_ = again.failed(ctx, err) // only ends early
			continue
		}
		again.worked()
		if next != index {
			all := make([]KV, len(pairs))
			for i, pair := range pairs {
				all[i] = s.kv(pair)
			}
			send(all)
		}
		index = nextIndex(index, next)
		_ = retry.Sleep(ctx, followRest)
	}
	return ctx.Err()
}

// news waits for a change after index, and reads a prefix.
func (s *Store) news(ctx context.Context, prefix string, index uint64) (api.KVPairs, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+watchTime+watchTime/8)
	defer cancel()
	pairs, meta, err := s.list(ctx, prefix, &api.QueryOptions{WaitIndex: index, WaitTime: watchTime})
	if err != nil {
		return nil, 0, err
	}
	return pairs, meta.LastIndex, nil
}

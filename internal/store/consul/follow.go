package consul

import (
	"context"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

// followPause is the minimum time between two reads of a followed prefix. It is needed because a blocking query on an
// empty prefix returns whenever any key in Consul is written.
const followPause = 100 * time.Millisecond

// Follow calls send with all keys that begin with prefix, initially and after each change, until ctx ends. While
// Consul is unavailable it retries and sends nothing, so the last result stays in effect.
func (s *Store) Follow(ctx context.Context, prefix string, send func([]KV)) error {
	var index uint64
	retries := s.newRetrier("failed to watch prefix " + s.prefix + prefix)
	for ctx.Err() == nil {
		pairs, next, err := s.blockingList(ctx, prefix, index)
		if err != nil {
			index = 0
			_ = retries.logAndWait(ctx, err) // fails only if ctx ends
			continue
		}
		retries.reset()
		if next != index {
			all := make([]KV, len(pairs))
			for i, pair := range pairs {
				all[i] = s.toKV(pair)
			}
			send(all)
		}
		index = nextIndex(index, next)
		_ = retry.Sleep(ctx, followPause)
	}
	return ctx.Err()
}

// blockingList reads a prefix with a blocking query, which waits for a change after index.
func (s *Store) blockingList(ctx context.Context, prefix string, index uint64) (api.KVPairs, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+watchTime+watchTime/8)
	defer cancel()
	pairs, meta, err := s.list(ctx, prefix, &api.QueryOptions{WaitIndex: index, WaitTime: watchTime})
	if err != nil {
		return nil, 0, err
	}
	return pairs, meta.LastIndex, nil
}

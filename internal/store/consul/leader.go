package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"
)

// Leadership identifies the current leader, if there is one.
type Leadership struct {
	Identity
	// Held is false if there is no leader.
	Held bool
}

// Leader returns the current leader, with a consistent read.
func (s *Store) Leader(ctx context.Context) (Leadership, error) {
	pair, _, err := s.get(ctx, leaderKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		return Leadership{}, err
	}
	return parseLeadership(pair)
}

func parseLeadership(pair *api.KVPair) (Leadership, error) {
	if pair == nil || pair.Session == "" {
		return Leadership{}, nil
	}
	l := Leadership{Held: true}
	if err := json.Unmarshal(pair.Value, &l.Identity); err != nil {
		return Leadership{}, fmt.Errorf("read the leader from %s: %w", pair.Key, err)
	}
	return l, nil
}

// WatchLeader returns a channel that receives the current leader, and then each change. It reports no leader once
// Consul has not responded for contactTimeout. A slow receiver gets only the newest value. The channel is closed when
// ctx ends.
func (s *Store) WatchLeader(ctx context.Context) <-chan Leadership {
	out := make(chan Leadership, 1)
	go func() {
		defer close(out)
		s.watchLeader(ctx, out)
	}()
	return out
}

func (s *Store) watchLeader(ctx context.Context, out chan Leadership) {
	var index uint64
	var last Leadership
	sent := false
	lastResponse := time.Now()
	send := func(current Leadership) {
		if !sent || current != last {
			sendLatest(out, current)
			sent = true
			last = current
		}
	}
	retries := s.newRetrier("failed to look up the leader")
	for ctx.Err() == nil {
		// The wait is short, because a query that blocks cannot be distinguished from one that was lost.
		attempt, cancel := context.WithTimeout(ctx, contactTimeout)
		pair, meta, err := s.get(attempt, leaderKey, &api.QueryOptions{WaitIndex: index, WaitTime: contactTimeout / 3})
		cancel()
		var current Leadership
		if err == nil {
			current, err = parseLeadership(pair)
		}
		if err != nil {
			if time.Since(lastResponse) >= contactTimeout {
				send(Leadership{})
			}
			index = 0
			_ = retries.logAndWait(ctx, err) // fails only if ctx ends
			continue
		}
		retries.reset()
		index = nextIndex(index, meta.LastIndex)
		lastResponse = time.Now()
		send(current)
	}
}

// sendLatest sends l, and discards any value that has not been received yet. The caller must be the channel's only sender.
func sendLatest(out chan Leadership, l Leadership) {
	select {
	case <-out:
	default:
	}
	out <- l
}

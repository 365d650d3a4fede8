package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"
)

// Leadership is who leads, if anyone does.
type Leadership struct {
	Identity
	// Held is false where nobody leads.
	Held bool
}

// Leader says who leads now.
func (s *Store) Leader(ctx context.Context) (Leadership, error) {
	pair, _, err := s.get(ctx, leaderKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		return Leadership{}, err
	}
	return leadership(pair)
}

func leadership(pair *api.KVPair) (Leadership, error) {
	if pair == nil || pair.Session == "" {
		return Leadership{}, nil
	}
	l := Leadership{Held: true}
	if err := json.Unmarshal(pair.Value, &l.Identity); err != nil {
		return Leadership{}, fmt.Errorf("read the leader from %s: %w", pair.Key, err)
	}
	return l, nil
}

// WatchLeader sends who leads, now and after each change: nobody, once Consul has not answered
// for unheardLimit. A receiver that is late gets only the newest. The channel is closed when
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
	answered := time.Now()
	send := func(now Leadership) {
		if !sent || now != last {
			replace(out, now)
			sent = true
			last = now
		}
	}
	again := s.backoff("failed to look up the leader")
	for ctx.Err() == nil {
		// The wait is short, because a query that blocks looks like one that is lost.
		attempt, cancel := context.WithTimeout(ctx, unheardLimit)
		pair, meta, err := s.get(attempt, leaderKey, &api.QueryOptions{WaitIndex: index, WaitTime: unheardLimit / 3})
		cancel()
		var now Leadership
		if err == nil {
			now, err = leadership(pair)
		}
		if err != nil {
			if time.Since(answered) >= unheardLimit {
				send(Leadership{})
			}
			index = 0
			_ = again.failed(ctx, err) // only ends early
			continue
		}
		again.worked()
		index = nextIndex(index, meta.LastIndex)
		answered = time.Now()
		send(now)
	}
}

// replace puts l into a channel of which this is the only sender, in the place
// of what was not received yet.
func replace(out chan Leadership, l Leadership) {
	select {
	case <-out:
	default:
	}
	out <- l
}

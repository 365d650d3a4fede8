package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

// The timer of a TTL check runs in the local Consul agent. If that agent dies
// with the leader, the servers keep the session until gossip declares the node
// dead; if it cannot report the expiry, until its next anti-entropy sync. A
// session TTL does not help, because its minimum is 10 s. So the leader also
// writes a heartbeat, and candidates release the lock when that stops. This
// affects only liveness: every commit checks who holds the lock.
const (
	heartbeatInterval = 500 * time.Millisecond
	// The lock is released after this many consecutive reads of one heartbeat.
	// Counting reads instead of time keeps a Consul outage, or a pause of the
	// candidate, from being charged to the leader.
	maxUnchangedReads = 10
	heartbeatPoll     = 250 * time.Millisecond
)

// heartbeat is the value of heartbeatKey.
type heartbeat struct {
	Session string `json:"session"`
	// N makes each value unique: Consul ignores a write that changes nothing.
	N uint64 `json:"n"`
}

// sendHeartbeats writes heartbeats while the leader's loop pulses, until ctx ends.
func (t *Term) sendHeartbeats(ctx context.Context) {
	for beat := (heartbeat{Session: t.session}); ; beat.N++ {
		if err := t.store.putHeartbeat(ctx, beat); err != nil && ctx.Err() == nil {
			t.store.log.Warn("failed to write the leader's heartbeat", "error", err)
		}
		if retry.Sleep(ctx, heartbeatInterval) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-t.pulses:
		}
	}
}

func (s *Store) putHeartbeat(ctx context.Context, beat heartbeat) error {
	value, err := json.Marshal(beat)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	_, err = s.client.KV().Put(&api.KVPair{Key: s.prefix + heartbeatKey, Value: value}, new(api.WriteOptions).WithContext(ctx))
	return err
}

// monitorLeader releases the lock whenever its holder's heartbeats stop, until ctx ends.
func (s *Store) monitorLeader(ctx context.Context) {
	var index uint64
	unchanged := 0
	for retry.Sleep(ctx, heartbeatPoll) == nil {
		pair, _, err := s.get(ctx, heartbeatKey, &api.QueryOptions{RequireConsistent: true})
		switch {
		case err != nil || pair == nil: // the campaign logs outages
			index, unchanged = 0, 0
		case pair.ModifyIndex != index:
			index, unchanged = pair.ModifyIndex, 0
		default:
			unchanged++
		}
		if unchanged < maxUnchangedReads {
			continue
		}
		unchanged = 0
		if err := s.releaseStaleLock(ctx, pair); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to release the lock of a leader without heartbeats", "error", err)
		}
	}
}

// releaseStaleLock releases the lock if last is still the newest heartbeat and
// its writer still leads. A leader of a version without heartbeats keeps the lock.
func (s *Store) releaseStaleLock(ctx context.Context, last *api.KVPair) error {
	var beat heartbeat
	if err := json.Unmarshal(last.Value, &beat); err != nil {
		return fmt.Errorf("decode %s: %w", last.Key, err)
	}
	result, err := s.transact(ctx, api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckIndex, Key: last.Key, Index: last.ModifyIndex}},
		{KV: &api.KVTxnOp{Verb: api.KVUnlock, Key: s.prefix + leaderKey, Session: beat.Session, Value: []byte("{}")}},
	})
	if err == nil && len(result.Errors) == 0 {
		s.log.Warn("released the leader lock because its holder's heartbeats stopped", "session", beat.Session)
	}
	return err
}

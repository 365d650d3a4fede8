package consul

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"
)

// The leader writes heartbeats, and candidates release its lock when the heartbeats stop. A TTL check cannot do this
// well: its timer runs in the local Consul agent, which may die with the leader, and it also expires when Consul
// itself stalls. A wrong release costs only a failover, and cannot corrupt state, because every commit checks who
// holds the lock.
const (
	heartbeatInterval = 300 * time.Millisecond
	heartbeatPoll     = 250 * time.Millisecond
	// The lock is released after this many consecutive reads of the same heartbeat, so a leader survives a stall of
	// 2.2 s. Counting reads instead of time keeps a Consul outage, or a pause of the candidate, from being blamed on
	// the leader.
	maxUnchangedReads = 10
	// After this many unchanged reads, the lock is released as soon as the leader's process is known to have exited.
	overdueReads = 2
	// maxPortProbes limits the attempts to reach a leader's port, which a firewall may drop.
	maxPortProbes = 100
	// contactTimeout is how long an agent trusts its view of who leads without a response from Consul's servers. If a
	// leader is cut off from Consul, its nodes stay connected to it for this long before they can move to the new
	// leader.
	contactTimeout = 3500 * time.Millisecond
)

// heartbeat is the value of heartbeatKey.
type heartbeat struct {
	Session string `json:"session"`
	// N makes each value unique: Consul ignores a write that changes nothing.
	N uint64 `json:"n"`
}

// sendHeartbeats writes heartbeats until ctx ends, and ends the term if none succeeds for contactTimeout.
func (t *Term) sendHeartbeats(ctx context.Context) {
	deadline := time.AfterFunc(contactTimeout, func() {
		t.store.log.Error("Consul servers are unreachable; giving up leadership", "after", contactTimeout)
		t.finish()
	})
	defer deadline.Stop()
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for hb := (heartbeat{Session: t.session}); ; hb.N++ {
		if err := t.store.putHeartbeat(ctx, hb); err == nil {
			deadline.Reset(contactTimeout)
		} else if ctx.Err() == nil {
			t.store.log.Warn("failed to write the leader's heartbeat", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (s *Store) putHeartbeat(ctx context.Context, hb heartbeat) error {
	value, err := json.Marshal(hb)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, contactTimeout/2) // leaves time for another request if this one is lost
	defer cancel()
	_, err = s.client.KV().Put(&api.KVPair{Key: s.prefix + heartbeatKey, Value: value}, new(api.WriteOptions).WithContext(ctx))
	return err
}

// monitorLeader releases the lock whenever its holder's heartbeats stop, until ctx ends.
func (s *Store) monitorLeader(ctx context.Context) {
	var index uint64
	var port leaderPort
	unchanged := 0
	tick := time.NewTicker(heartbeatPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		pair, _, err := s.get(ctx, heartbeatKey, &api.QueryOptions{RequireConsistent: true})
		var hb heartbeat
		if err != nil || pair == nil || json.Unmarshal(pair.Value, &hb) != nil { // do not log here, because Campaign logs outages
			index = 0
			unchanged = 0
			continue
		}
		unchanged++
		if pair.ModifyIndex != index {
			index = pair.ModifyIndex
			unchanged = 0
		}
		if hb.Session != port.session {
			port = leaderPort{session: hb.Session, probesLeft: maxPortProbes}
		}
		if port.probesLeft > 0 && unchanged == 0 {
			port = s.probeLeaderPort(ctx, port)
		}
		if unchanged >= maxUnchangedReads || unchanged >= overdueReads && s.portClosed(ctx, port) {
			unchanged = 0
			if err := s.releaseStaleLock(ctx, hb.Session, index); err != nil && ctx.Err() == nil {
				s.log.Warn("failed to release the lock of a leader without heartbeats", "error", err)
			}
		}
	}
}

// leaderPort distinguishes a leader that has exited from a stalled one, whose kernel still accepts connections.
type leaderPort struct {
	session string
	// address is set only once the port has accepted a connection in this session, because a refusal could otherwise
	// come from a firewall.
	address    string
	probesLeft int
}

// probeLeaderPort learns the leader's address. After a transient error, the next heartbeat retries it.
func (s *Store) probeLeaderPort(ctx context.Context, p leaderPort) leaderPort {
	p.probesLeft--
	pair, _, err := s.get(ctx, leaderKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		return p
	}
	holder, err := parseLeadership(pair)
	if err != nil || !holder.Held || pair.Session != p.session {
		return leaderPort{session: p.session}
	}
	switch err := s.connect(ctx, holder.LinkAddr); {
	case os.IsTimeout(err): // try again later: a new leader can be slow while all nodes connect to it
		return p
	case err != nil:
		return leaderPort{session: p.session}
	}
	return leaderPort{session: p.session, address: holder.LinkAddr}
}

func (s *Store) portClosed(ctx context.Context, p leaderPort) bool {
	return p.address != "" && errors.Is(s.connect(ctx, p.address), syscall.ECONNREFUSED)
}

// dialLeader has a timeout short enough not to delay the next read of the heartbeat.
var dialLeader = (&net.Dialer{Timeout: heartbeatPoll * 4 / 5}).DialContext

// connect opens and closes a TCP connection.
func (s *Store) connect(ctx context.Context, address string) error {
	conn, err := s.dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// releaseStaleLock releases the lock if the heartbeat at index is still the newest, and its session still holds the
// lock. A leader that runs a release without heartbeats therefore keeps the lock.
func (s *Store) releaseStaleLock(ctx context.Context, session string, index uint64) error {
	result, err := s.transact(ctx, api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckIndex, Key: s.prefix + heartbeatKey, Index: index}},
		{KV: &api.KVTxnOp{Verb: api.KVUnlock, Key: s.prefix + leaderKey, Session: session, Value: []byte("{}")}},
	})
	if err == nil && len(result.Errors) == 0 {
		s.log.Warn("released the leader lock because its holder's heartbeats stopped", "session", session)
	}
	return err
}

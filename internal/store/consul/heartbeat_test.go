package consul

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
)

// lockWithoutTTL takes the lock with a session that never expires. That is how the
// servers see a leader whose Consul agent cannot report the expiry of its check.
func lockWithoutTTL(t *testing.T, s *Store) string {
	t.Helper()
	session, _, err := s.client.Session().Create(&api.SessionEntry{LockDelay: lockDelay}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if ok, _, err := s.client.KV().Acquire(&api.KVPair{Key: s.prefix + leaderKey, Session: session, Value: []byte("{}")}, nil); !ok || err != nil {
		t.Fatalf("acquire the lock: %t, %v", ok, err)
	}
	return session
}

func TestLeaderIsReplacedAlthoughItsCheckStillPasses(t *testing.T) {
	t.Parallel()
	first, second := openStore(t, consulAddr(t), "first"), openStore(t, consulAddr(t), "second")
	old := campaign(t, first) // and never pulses
	defer keepAlive(first, old.checkID).stop()

	next, _ := lead(t, second)
	if !old.Fence().Before(next.Fence()) {
		t.Errorf("fence %s does not follow %s", next.Fence(), old.Fence())
	}
	if _, err := old.Commit(t.Context(), []gang.Batch{{{Key: "gangs/a", Value: []byte("late")}}}); !errors.Is(err, ErrDeposed) {
		t.Errorf("commit of the replaced leader: %v", err)
	}
	await(t, "end of the old term", old.Lost())
}

func TestOnlyTheHoldersLastHeartbeatReleasesTheLock(t *testing.T) {
	t.Parallel()
	s := openStore(t, consulAddr(t), "a")
	holder := lockWithoutTTL(t, s)
	write := func(beat heartbeat) *api.KVPair {
		put(t, s, heartbeatKey, fmt.Sprintf(`{"session": %q, "n": %d}`, beat.Session, beat.N))
		pair, _, err := s.get(t.Context(), heartbeatKey, new(api.QueryOptions))
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
	expect := func(name string, stale *api.KVPair, held bool) {
		if err := s.releaseStaleLock(t.Context(), stale); err != nil {
			t.Fatal(err)
		}
		if l, err := s.Leader(t.Context()); err != nil || l.Held != held {
			t.Fatalf("%s: held = %t, want %t: %v", name, l.Held, held, err)
		}
	}
	expect("an earlier leader's heartbeat", write(heartbeat{Session: "00000000-0000-0000-0000-000000000001"}), true)
	superseded, last := write(heartbeat{Session: holder}), write(heartbeat{Session: holder, N: 1})
	expect("a superseded heartbeat", superseded, true)
	expect("the last heartbeat", last, false)
}

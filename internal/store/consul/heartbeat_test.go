package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/go-hclog"
)

// lockWithoutTTL takes the lock with a session that never expires. That is how the
// servers see a leader whose Consul agent cannot report the expiry of its check.
func lockWithoutTTL(t *testing.T, s *Store) string {
	t.Helper()
	session, _, err := s.client.Session().Create(&api.SessionEntry{LockDelay: lockDelay}, nil)
	if err != nil {
		t.Fatal(err)
	}
	identity, _ := json.Marshal(s.identity)
	if ok, _, err := s.client.KV().Acquire(&api.KVPair{Key: s.prefix + leaderKey, Session: session, Value: identity}, nil); !ok || err != nil {
		t.Fatalf("acquire the lock: %t, %v", ok, err)
	}
	return session
}

// campaignInBackground returns the term once it is won.
func campaignInBackground(t *testing.T, s *Store) <-chan *Term {
	won := make(chan *Term, 1)
	go func() {
		if term, err := s.Campaign(t.Context()); err == nil {
			context.AfterFunc(t.Context(), term.finish)
			won <- term
		}
	}()
	return won
}

func TestHeartbeat_FrozenLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	first := openStore(t, consulAddr(t), "first")
	second := openStore(t, consulAddr(t), "second")
	old := campaign(t, first)
	won := campaignInBackground(t, second)
	select {
	case <-won:
		t.Fatal("another agent acquired the lock while its holder was alive")
	case <-old.Lost():
		t.Fatal("the holder lost the lock while it was alive")
	case <-time.After(checkTTL + time.Second):
	}
	old.finish()
	go first.keepPassing(t.Context(), old.checkID) // as if its Consul agent could not report the expiry
	if next := await(t, "next leader", won); !old.Fence().Before(next.Fence()) {
		t.Errorf("fence %s does not follow %s", next.Fence(), old.Fence())
	}
}

// The proxy counts the candidate's reads of the heartbeat, so the test does not depend on timing.
func TestMonitorLeader_ReadsBeforeRelease(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		closeAtRead int64 // the read at which the leader's port closes; 0 is before the first read, and -1 is never
		busyReads   int64 // connections to the leader time out for this many reads, and then one last heartbeat follows
		want        int64
	}{
		"stalled":           {-1, 0, 1 + maxUnchangedReads},
		"exited":            {2, 0, 1 + overdueReads},
		"always refusing":   {0, 0, 1 + maxUnchangedReads},
		"busy, then exited": {3, 1, 2 + overdueReads},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, consulAddr(t), "leader")
			port := listen(t)
			s.identity.LinkAddr = port.Addr().String()
			session := lockWithoutTTL(t, s)
			if c.closeAtRead == 0 {
				port.Close()
			}
			var reads atomic.Int64
			released := make(chan int64, 1)
			proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: consulAddr(t)})
			proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil)
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, heartbeatKey) {
					n := reads.Add(1)
					if n <= c.busyReads+1 {
						hb := fmt.Appendf(nil, `{"session": %q, "n": %d}`, session, n)
						if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + heartbeatKey, Value: hb}, nil); err != nil {
							t.Error(err)
						}
					}
					if n == c.closeAtRead {
						port.Close()
					}
				}
				if r.URL.Path == "/v1/txn" && len(released) == 0 {
					released <- reads.Load()
				}
				proxy.ServeHTTP(w, r)
			}))
			t.Cleanup(agent.Close)
			candidate := openStore(t, agent.Listener.Addr().String(), "candidate")
			candidate.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if reads.Load() <= c.busyReads {
					return (&net.Dialer{Deadline: time.Unix(1, 0)}).DialContext(ctx, network, address)
				}
				return new(net.Dialer).DialContext(ctx, network, address)
			}
			go candidate.monitorLeader(t.Context())
			if got := await(t, "release", released); got != c.want {
				t.Errorf("the lock was released after %d reads, want %d", got, c.want)
			}
		})
	}
}

func TestWatchLeader_ReportsNoLeaderWithoutConsul(t *testing.T) {
	t.Parallel()
	campaign(t, openStore(t, consulAddr(t), "leader"))
	proxy := newLossyProxy(t)
	seen := openStore(t, proxy.addr, "follower").WatchLeader(t.Context())
	for _, reachable := range []bool{true, false, true} {
		proxy.down.Store(!reachable)
		if l := await(t, "change", seen); l.Held != reachable {
			t.Errorf("with Consul reachable = %t, the leadership is %+v, want Held only while Consul is reachable", reachable, l)
		}
	}
}

func TestReleaseStaleLock_RequiresHoldersLastHeartbeat(t *testing.T) {
	t.Parallel()
	s := openStore(t, consulAddr(t), "a")
	holder := lockWithoutTTL(t, s)
	write := func(hb heartbeat) *api.KVPair {
		put(t, s, heartbeatKey, fmt.Sprintf(`{"session": %q, "n": %d}`, hb.Session, hb.N))
		pair, _, err := s.get(t.Context(), heartbeatKey, new(api.QueryOptions))
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
	expect := func(name string, stale *api.KVPair, held bool) {
		var hb heartbeat
		if err := json.Unmarshal(stale.Value, &hb); err != nil {
			t.Fatal(err)
		}
		if err := s.releaseStaleLock(t.Context(), hb.Session, stale.ModifyIndex); err != nil {
			t.Fatal(err)
		}
		if l, err := s.Leader(t.Context()); err != nil || l.Held != held {
			t.Fatalf("%s: held = %t, want %t: %v", name, l.Held, held, err)
		}
	}
	expect("an earlier leader's heartbeat", write(heartbeat{Session: "00000000-0000-0000-0000-000000000001"}), true)
	superseded := write(heartbeat{Session: holder})
	last := write(heartbeat{Session: holder, N: 1})
	expect("a superseded heartbeat", superseded, true)
	expect("the last heartbeat", last, false)
}

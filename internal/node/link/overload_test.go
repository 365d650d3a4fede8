package link

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func joinHosts(s *Server, n int) {
	for i := range n {
		s.join([]string{fmt.Sprint("u", i)})
	}
}

// makeOverloaded adds hosts and scheduling delays until the server considers itself overloaded.
func makeOverloaded(s *Server) {
	joinHosts(s, overloadHosts)
	s.mu.Lock()
	s.overload.behindFor = overloadAfter
	s.mu.Unlock()
	s.recordLag(time.Now(), time.Second)
}

func TestOverload_Detection(t *testing.T) {
	const tick = 50 * time.Millisecond
	// A period is a stretch of samples with one scheduling delay, in which some of the hosts send heartbeats.
	type period struct {
		lasts, lag time.Duration
		heard      int
	}
	healthy := period{30 * time.Second, 0, 200}
	for name, c := range map[string]struct {
		hosts   int
		repeats int
		periods []period
		want    bool
	}{
		"busy":                        {200, 1, []period{{time.Minute, 40 * time.Millisecond, 200}}, false},
		"one pause":                   {200, 1, []period{healthy, {time.Minute, time.Minute, 200}, healthy}, false},
		"garbage collections":         {200, 4, []period{healthy, {time.Second, 200 * time.Millisecond, 200}}, false},
		"a partition heals":           {200, 1, []period{healthy, {time.Minute, 0, 0}, healthy}, false},
		"small cluster":               {99, 1, []period{{time.Minute, time.Second, 99}}, false},
		"half of the hosts fail":      {200, 1, []period{healthy, {time.Minute, 0, 100}}, false},
		"lagging":                     {100, 1, []period{{4 * time.Second, 100 * time.Millisecond, 100}}, true},
		"lagging, with short breaks":  {200, 5, []period{{time.Second, 100 * time.Millisecond, 200}, {time.Second, 0, 200}}, true},
		"heartbeats are delayed":      {200, 4, []period{{700 * time.Millisecond, 0, 100}, {tick, 0, 200}}, true},
		"a few hosts are always late": {200, 50, []period{{700 * time.Millisecond, 0, 190}, {tick, 0, 200}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newIdleServer()
			joinHosts(s, c.hosts)
			for h := range s.hosts.known {
				h.driver = new(driverStream)
			}
			overloaded := false
			for _, p := range slices.Repeat(c.periods, c.repeats) {
				for end := time.Now().Add(p.lasts); time.Now().Before(end); {
					time.Sleep(max(tick, p.lag))
					joinHosts(s, p.heard)
					s.recordLag(time.Now(), p.lag)
					s.markSilent(time.Now().Add(-s.effectiveSilenceLimit(time.Now())))
					overloaded = overloaded || s.Overloaded()
				}
			}
			if overloaded != c.want {
				t.Errorf("%s: overloaded is %t, want %t", name, overloaded, c.want)
			}
		})
	}
}

func TestOverload_OnlyDeadHostsBecomeSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newIdleServer()
		makeOverloaded(s)
		go s.watchHosts(t.Context())
		heartbeat := func(hosts int, interval, total time.Duration, wantSilent int) {
			t.Helper()
			for end := time.Now().Add(total); time.Now().Before(end); time.Sleep(interval) {
				joinHosts(s, hosts)
			}
			if got := len(await[HostSilent](t, r, 0)); got != wantSilent {
				t.Fatalf("%d hosts became silent, want %d", got, wantSilent)
			}
		}
		const slow = heartbeatSlowdown * HeartbeatInterval
		heartbeat(99, slow, 3*time.Second, 1)
		for s.Overloaded() {
			heartbeat(99, slow, slow, 1)
		}
		heartbeat(99, slow, renewalSlowdown*renewInterval, 1) // the nodes have not yet learned that the overload has ended
		heartbeat(99, HeartbeatInterval, 10*time.Second, 1)
		heartbeat(98, HeartbeatInterval, 2*HeartbeatInterval, 2)
	})
}

func TestOverload_ProbesOnlyHostsWithoutADriver(t *testing.T) {
	s, _ := newIdleServer()
	makeOverloaded(s)
	for uuid := range s.hosts.byUUID {
		s.keepers[Keeper{Allocation: uuid}] = &keeperStream{uuids: []string{uuid}, probe: make(chan struct{}, 1)}
	}
	s.registerDriver(t.Context(), s.join([]string{"u0"}), helloOf("u0").GetHello())
	ageHosts(s, 2*time.Second)
	s.probeKeepers(time.Now())
	for id, k := range s.keepers {
		if probed := len(k.probe) > 0; probed != (id.Allocation != "u0") {
			t.Errorf("host %s: probed = %t, want probes only for hosts without a driver plugin", id.Allocation, probed)
		}
	}
}

func TestWatchHosts_MeasuresItsOwnDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newIdleServer()
		s.observe = func(Event) { time.Sleep(300 * time.Millisecond) }
		go s.watchHosts(t.Context())
		s.join([]string{"u0"}) // reporting this host's silence blocks watchHosts
		time.Sleep(time.Minute)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.overload.behindAt.IsZero() {
			t.Error("the agent has not noticed its stall")
		}
	})
}

func TestOverload_SlowsRenewals(t *testing.T) {
	const want = 2400 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s, _ := newIdleServer()
		makeOverloaded(s)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		k := &keeperStream{lifetime: newLifetime(ctx)}
		k.admitted.Store(true)
		last := time.Now()
		longest := time.Duration(0)
		err := s.sendKeeperOrders(k, fakeKeeperStream{onLease: func(l *linkpb.Lease) {
			longest = max(longest, time.Since(last))
			last = time.Now()
			k.received.Store(true)
			if !l.Overloaded {
				t.Errorf("%v does not announce the overload", l)
			}
		}})
		if err != nil || longest != want {
			t.Errorf("renewals every %s, error %v; want %s", longest, err, want)
		}
	})
}

func TestOverload_KeeperKeepsItsHostAliveIfTheDriverFreezes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newIdleServer()
		makeOverloaded(s)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		k := &keeperStream{lifetime: newLifetime(ctx), uuids: []string{"u0"}}
		k.admitted.Store(true)
		ageHosts(s, 2*time.Second)
		time.AfterFunc(renewInterval, func() { s.watchHosts(ctx) })
		err := s.sendKeeperOrders(k, fakeKeeperStream{onLease: func(l *linkpb.Lease) {
			if !l.NoAnswer {
				k.received.Store(true)
				s.join(k.uuids)
			}
		}})
		if silent := len(await[HostSilent](t, r, 0)); err != nil || silent != overloadHosts-1 {
			t.Errorf("%d hosts became silent, error %v; want all but the keeper's", silent, err)
		}
	})
}

func TestOverload_SuccessorOfAKilledLeaderGetsTheLongTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := searchAmong("a", "b")
		s.timeouts.overloadedAt = time.Now()
		s.recordResult("a", streamResult{err: errDead, wasLeader: true})
		for try := range 2 {
			if _, waited := streamToLeader(t, s, "b", 0, time.Second); waited != 6750*time.Millisecond {
				t.Errorf("try %d timed out after %s", try, waited)
			}
		}
	})
}

// countingConn counts writes, which are messages once a stream is open.
type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// runClient connects a client to the server in memory. It returns how many messages the client sends in a minute, and
// how long it then waits for a frozen agent and for a second one.
func runClient(t *testing.T, s *Server, client func(context.Context, ClientConfig)) (sent int64, waits [2]time.Duration) {
	var (
		writes   atomic.Int64
		frozen   atomic.Bool
		lastRead atomic.Pointer[time.Time]
	)
	listener := bufconn.Listen(1 << 16)
	dials := make(chan time.Time, 10)
	go s.Serve(t.Context(), listener)
	cfg := clientConfigFor("a", "b", "c")
	cfg.dialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		dials <- time.Now()
		conn, err := listener.DialContext(ctx)
		return countingConn{inboundDropConn{conn, &frozen, &lastRead}, &writes}, err
	})}
	go client(t.Context(), cfg)
	<-dials
	time.Sleep(10 * time.Second)
	writes.Store(0)
	time.Sleep(time.Minute)
	sent = writes.Load()
	frozen.Store(true)
	second := <-dials
	third := <-dials
	return sent, [2]time.Duration{second.Sub(*lastRead.Load()), third.Sub(second)}
}

// inboundDropConn discards incoming data while dropInbound is set.
type inboundDropConn struct {
	net.Conn
	dropInbound *atomic.Bool
	last        *atomic.Pointer[time.Time]
}

func (c inboundDropConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil {
			return 0, err
		}
		if !c.dropInbound.Load() {
			c.last.Store(new(time.Now()))
			return n, nil
		}
	}
}

func TestOverload_ClientsSendLessAndWaitLonger(t *testing.T) {
	driver := func(ctx context.Context, cfg ClientConfig) {
		_ = RunNode(ctx, cfg, HeartbeatInterval, Node{Hello: helloOf("u0").GetHello})
	}
	keeper := func(ctx context.Context, cfg ClientConfig) {
		_ = RunKeeper(ctx, cfg, admitOf("l", linkpb.LaneState_LANE_STATE_BUSY).GetAdmit, NewQueue(10), make(chan *linkpb.KeeperOrder, 1000))
	}
	for name, c := range map[string]struct {
		client     func(context.Context, ClientConfig)
		overloaded bool
		sent       int64
		wait       time.Duration
	}{
		"driver":             {driver, false, 120, 2700 * time.Millisecond},
		"driver, overloaded": {driver, true, 40, 6750 * time.Millisecond},
		"keeper":             {keeper, false, 10, 2700 * time.Millisecond},
		"keeper, overloaded": {keeper, true, 5, 6750 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newIdleServer()
			s.SetLeader(true, "", gang.Sealed{})
			if c.overloaded {
				time.AfterFunc(time.Second, func() { makeOverloaded(s) })
			}
			sent, waits := runClient(t, s, c.client)
			if sent < c.sent-1 || sent > c.sent+1 || waits != [2]time.Duration{c.wait, deadAfter} {
				t.Errorf("%s: %d messages a minute and timeouts of %v, want %d and [%s %s]", name, sent, waits, c.sent, c.wait, deadAfter)
			}
		})
	}
}

func TestStall_ExtendsTheSilenceLimitUntilTheAgentHasCaughtUp(t *testing.T) {
	s, _ := newIdleServer()
	now := time.Now()
	s.recordLag(now, 300*time.Millisecond)
	if during, after := s.effectiveSilenceLimit(now), s.effectiveSilenceLimit(now.Add(catchUpTime)); during <= SilentAfter || after != SilentAfter {
		t.Errorf("hosts may be silent for %s during a stall, and for %s after it", during, after)
	}
}

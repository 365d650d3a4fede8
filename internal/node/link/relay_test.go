package link

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// writeWindow is how long a keeper may write after the leader's last renewal.
const writeWindow = 3 * time.Second

var relayTerm = gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 7}, Seal: "seal"}

// inVirtualTime is synctest.Test on one core. All timers of a bubble share one context of the race
// detector, which crashes if two threads run expired timers at once.
func inVirtualTime(t *testing.T, f func(*testing.T)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, f)
}

// relayNode is a leader and one node, in virtual time.
type relayNode struct {
	*Server
	events   *recorder
	t        *testing.T
	listener *bufconn.Listener
	relay    atomic.Pointer[Relay]
	// messages counts the messages on all connections to the leader, in both directions.
	messages atomic.Int64
}

func newRelayNode(t *testing.T) *relayNode {
	s, events := newIdleServer()
	n := &relayNode{Server: s, events: events, t: t, listener: bufconn.Listen(1 << 16)}
	n.relay.Store(NewRelay())
	s.SetLeader(true, "", relayTerm)
	go s.Serve(t.Context(), n.listener)
	return n
}

// faults holds the faults injected into one process.
type faults struct {
	dropOutbound atomic.Bool // drops the process's packets to the leader
	dropInbound  atomic.Bool // drops the leader's packets to the process
	frozen       atomic.Bool
}

// faultyConn applies faults, and counts messages.
type faultyConn struct {
	net.Conn
	ctx      context.Context
	faults   *faults
	messages *atomic.Int64
}

func (c faultyConn) Write(b []byte) (int, error) {
	if c.faults.dropOutbound.Load() || c.faults.frozen.Load() {
		return len(b), nil
	}
	c.messages.Add(1)
	return c.Conn.Write(b)
}

func (c faultyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for err == nil && c.faults.dropInbound.Load() {
		n, err = c.Conn.Read(b)
	}
	if c.faults.frozen.Load() {
		<-c.ctx.Done()
	}
	c.messages.Add(1)
	return n, err
}

func (n *relayNode) client(f *faults) ClientConfig {
	cfg := clientConfigFor("leader")
	cfg.dialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := n.listener.DialContext(ctx)
		return faultyConn{conn, n.t.Context(), f, &n.messages}, err
	})}
	return cfg
}

// startDriver starts a driver plugin, and returns a function that stops it.
func (n *relayNode) startDriver(f *faults) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	relay := NewRelay()
	n.relay.Store(relay)
	go RunNode(ctx, n.client(f), HeartbeatInterval, Node{Hello: helloOf("u0", "u1").GetHello, Relay: relay})
	return func() {
		cancel()
		relay.mu.Lock()
		defer relay.mu.Unlock()
		for conn := range relay.waiting {
			conn.Close()
		}
	}
}

// leaseWatch tracks the leases with the leader's term that one keeper receives.
type leaseWatch struct {
	faults
	mu         sync.Mutex
	last       time.Time
	longestGap time.Duration
}

func (w *leaseWatch) read() (age, longestGap time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.last), max(w.longestGap, time.Since(w.last))
}

func (n *relayNode) startKeeper(lane, uuid string) *leaseWatch {
	ctx := n.t.Context()
	w := &leaseWatch{last: time.Now()}
	cfg := n.client(&w.faults)
	cfg.DialRelay = func() (net.Conn, error) {
		keeper, driver := net.Pipe()
		go n.relay.Load().ServeKeeper(driver)
		return frozenWriter{keeper, &w.frozen}, nil
	}
	orders := make(chan *linkpb.KeeperOrder)
	go RunKeeper(ctx, cfg, admitOf(lane, linkpb.LaneState_LANE_STATE_BUSY, uuid).GetAdmit, NewQueue(10), orders)
	go func() {
		for {
			select {
			case order := <-orders:
				if order.GetLease() != nil && TermOf(order.Fence) == relayTerm {
					w.mu.Lock()
					w.longestGap = max(w.longestGap, time.Since(w.last))
					w.last = time.Now()
					w.mu.Unlock()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return w
}

type frozenWriter struct {
	net.Conn
	frozen *atomic.Bool
}

func (c frozenWriter) Write(b []byte) (int, error) {
	if c.frozen.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestRelay_LanesAddAlmostNoMessages(t *testing.T) {
	perMinute := func(lanes int) (messages int64) {
		inVirtualTime(t, func(t *testing.T) {
			n := newRelayNode(t)
			n.startDriver(new(faults))
			var keepers []*leaseWatch
			for i := range lanes {
				keepers = append(keepers, n.startKeeper(fmt.Sprint("lane", i), "u0"))
			}
			time.Sleep(10 * time.Second)
			n.messages.Store(0)
			time.Sleep(10 * time.Minute)
			messages = n.messages.Load() / 10
			for _, k := range keepers {
				if _, gap := k.read(); gap > 2*time.Second {
					t.Errorf("a keeper had no lease for %s", gap)
				}
			}
			if gone := await[KeeperGone](t, n.events, 0); len(gone) > 0 {
				t.Errorf("keepers were disconnected: %v", gone)
			}
		})
		return messages
	}
	// Without a relay, each lane adds 60 messages per minute. With it, only a probe and its response remain, about every 30 s.
	if none, eight := perMinute(0), perMinute(8); eight > none+8*6 {
		t.Errorf("a node has %d messages a minute, and %d with eight lanes", none, eight)
	}
}

func TestRelay_KeepersOutliveTheDriverPlugin(t *testing.T) {
	for _, fault := range []string{"restarts", "freezes"} {
		for delay := time.Duration(0); delay < 1500*time.Millisecond; delay += 130 * time.Millisecond {
			inVirtualTime(t, func(t *testing.T) {
				n := newRelayNode(t)
				driver := new(faults)
				stop := n.startDriver(driver)
				keeper := n.startKeeper("lane", "u0")
				time.Sleep(10*time.Second + delay)
				if fault == "freezes" {
					driver.frozen.Store(true)
					time.Sleep(time.Minute)
				}
				stop()
				time.Sleep(time.Minute)
				n.startDriver(new(faults))
				time.Sleep(time.Minute)
				if _, gap := keeper.read(); gap >= writeWindow {
					t.Errorf("the plugin %s, and the keeper could not write for %s", fault, gap-writeWindow)
				}
				if gone, silent := await[KeeperGone](t, n.events, 0), await[HostSilent](t, n.events, 0); len(gone)+len(silent) > 0 {
					t.Errorf("the plugin %s, and the leader observed %v and %v", fault, gone, silent)
				}
			})
		}
	}
}

// The leader may replace an attempt one writeWindow after it knows of a fault. From then on, the keeper must
// therefore get no lease that permits writes.
func TestRelay_KeepsKeepersFenced(t *testing.T) {
	for name, c := range map[string]struct {
		fault       func(n *relayNode, driver, keeper *faults)
		knownWithin time.Duration
	}{
		"the leader receives nothing from the host": {func(_ *relayNode, driver, keeper *faults) {
			driver.dropOutbound.Store(true)
			keeper.dropOutbound.Store(true)
		}, time.Second},
		"the leader is deposed": {func(n *relayNode, _, _ *faults) { n.SetLeader(false, "", gang.Sealed{}) }, 0},
		"the lane is refused": {func(n *relayNode, _, _ *faults) {
			n.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: new(linkpb.Refused)}})
		}, 0},
		"the leader has ended the stream of a keeper that is cut off": {func(n *relayNode, _, keeper *faults) {
			keeper.dropOutbound.Store(true)
			n.mu.Lock()
			defer n.mu.Unlock()
			n.keepers[keeperNamed("lane")].end(errFrozen)
		}, 0},
	} {
		inVirtualTime(t, func(t *testing.T) {
			n := newRelayNode(t)
			driver := new(faults)
			n.startDriver(driver)
			keeper := n.startKeeper("lane", "u0")
			time.Sleep(10*time.Second + time.Millisecond)
			synctest.Wait()
			c.fault(n, driver, &keeper.faults)
			time.Sleep(time.Minute)
			if age, _ := keeper.read(); time.Minute-age > c.knownWithin {
				t.Errorf("%s, and the keeper got the leader's lease %s later", name, time.Minute-age)
			}
		})
	}
}

func TestRelay_BrokenKeeperIsStillDetected(t *testing.T) {
	for name, c := range map[string]struct {
		fault  func(*faults)
		within time.Duration
	}{
		"frozen":                             {func(f *faults) { f.frozen.Store(true) }, 10 * time.Second},
		"the keeper's own connection is cut": {func(f *faults) { f.dropOutbound.Store(true) }, 40 * time.Second},
	} {
		inVirtualTime(t, func(t *testing.T) {
			n := newRelayNode(t)
			n.startDriver(new(faults))
			broken := n.startKeeper("broken", "u0")
			healthy := n.startKeeper("healthy", "u1")
			time.Sleep(10 * time.Second)
			c.fault(&broken.faults)
			time.Sleep(c.within)
			if gone := await[KeeperGone](t, n.events, 0); len(gone) != 1 || gone[0].Keeper.Lane != "broken" {
				t.Errorf("%s: after %s the leader has lost %v", name, c.within, gone)
			}
			if _, gap := healthy.read(); gap >= writeWindow {
				t.Errorf("%s: the other keeper had no lease for %s", name, gap)
			}
		})
	}
}

func TestRenewNode_OnlyTheHostsOwnKeepers(t *testing.T) {
	s, _ := newIdleServer()
	s.SetLeader(true, "", relayTerm)
	own, other := s.join([]string{"u0"}), s.join([]string{"u1"})
	k := &keeperStream{lifetime: newLifetime(t.Context()), uuids: []string{"u0"}, restart: s.restartSignal()}
	k.admitted.Store(true)
	s.keeperStreams[1] = k
	request := &linkpb.RenewalRequest{KeeperStreams: []uint64{1, 2}}
	if renewed := s.renewNode(own, request).RenewedStreams; len(renewed) != 1 {
		t.Errorf("its own host renewed %v", renewed)
	}
	if renewed := s.renewNode(other, request).RenewedStreams; len(renewed) != 0 {
		t.Errorf("another host renewed %v", renewed)
	}
}

func TestRelay_AnUndeliveredOrderEndsTheRenewals(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		n := newRelayNode(t)
		n.startDriver(new(faults))
		keeper := n.startKeeper("lane", "u0")
		time.Sleep(10*time.Second + time.Millisecond)
		keeper.dropOutbound.Store(true)
		keeper.dropInbound.Store(true)
		n.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Cancel{Cancel: new(linkpb.Cancel)}})
		time.Sleep(deadAfter)
		if age, _ := keeper.read(); age < deadAfter {
			t.Errorf("the keeper has missed an order, and got a lease %s later", deadAfter-age)
		}
	})
}

func TestRelay_StalledAgentStillProbesKeepersWithoutADriver(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		n := newRelayNode(t)
		n.startKeeper("lane", "u0")
		for range 20 {
			time.Sleep(3130 * time.Millisecond)
			for range 10 {
				n.recordLag(time.Now(), 60*time.Millisecond)
				time.Sleep(60 * time.Millisecond)
			}
		}
		if silent := await[HostSilent](t, n.events, 0); len(silent) > 0 {
			t.Errorf("the healthy host was silent %d times", len(silent))
		}
	})
}

func TestRelay_RequestListsNoKeepersUntilAnswered(t *testing.T) {
	relay := NewRelay()
	relay.waiting[nil] = 7
	first, second := relay.request(), relay.request()
	relay.renew(nil, false)
	if third := relay.request(); len(first.KeeperStreams) != 1 || len(second.KeeperStreams) != 0 || len(third.KeeperStreams) != 1 {
		t.Errorf("requested %v, then %v without an answer, and %v after one", first, second, third)
	}
}

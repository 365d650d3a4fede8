package link

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func joinHosts(s *Server, n int) {
	for i := range n {
		s.join([]string{fmt.Sprint("u", i)})
	}
}

func overload(s *Server) {
	joinHosts(s, overloadHosts)
	for range 10 {
		s.recordLag(time.Now(), time.Second)
	}
}

func TestOverload_Detection(t *testing.T) {
	for name, c := range map[string]struct {
		hosts, samples int
		lag            time.Duration
		want           bool
	}{
		"busy":          {2000, 1000, 40 * time.Millisecond, false},
		"one pause":     {2000, 1, time.Minute, false},
		"small cluster": {99, 1000, time.Second, false},
		"lagging":       {100, 10, 100 * time.Millisecond, true},
		"starved":       {2000, 3, time.Second, true},
	} {
		s, _ := idle()
		joinHosts(s, c.hosts)
		for range c.samples {
			s.recordLag(time.Now(), c.lag)
		}
		s.SetLeader(true, "", gang.Sealed{})
		if got := s.Overloaded(); got != c.want {
			t.Errorf("%s: overloaded is %t, want %t", name, got, c.want)
		}
	}
}

func TestOverload_OnlyDeadHostsBecomeSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := idle()
		overload(s)
		go s.watchHosts(t.Context())
		beat := func(hosts int, interval, total time.Duration, wantSilent int) {
			t.Helper()
			for end := time.Now().Add(total); time.Now().Before(end); time.Sleep(interval) {
				joinHosts(s, hosts)
			}
			if got := len(await[HostSilent](t, r, 0)); got != wantSilent {
				t.Fatalf("%d hosts became silent, want %d", got, wantSilent)
			}
		}
		const slow = beatSlowdown * BeatInterval
		beat(99, slow, 3*time.Second, 1)
		for s.Overloaded() {
			beat(99, slow, slow, 1)
		}
		beat(99, slow, renewalSlowdown*renewInterval, 1) // the nodes do not know yet
		beat(99, BeatInterval, 10*time.Second, 1)
		beat(98, BeatInterval, 2*BeatInterval, 2)
	})
}

func TestOverload_LimitsProbesOfLateHosts(t *testing.T) {
	s, _ := idle()
	overload(s)
	asks := make(chan struct{}, overloadHosts)
	for uuid := range s.hosts.byUUID {
		s.keepers[Keeper{Allocation: uuid}] = &keeperStream{uuids: []string{uuid}, ask: asks}
	}
	age(s, 2*time.Second)
	if s.askKeepers(time.Now()); len(asks) != overloadAsks {
		t.Errorf("%d keepers were asked, want %d", len(asks), overloadAsks)
	}
}

func TestOverload_ReleasedKeepersKeepTheirRenewals(t *testing.T) {
	for protocol, want := range map[uint32]time.Duration{3: 1200 * time.Millisecond, Protocol: 2400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := idle()
			overload(s)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			k := &keeperStream{lifetime: newLifetime(ctx), protocol: protocol}
			k.admitted.Store(true)
			last, longest := time.Now(), time.Duration(0)
			err := s.keeperOrders(k, nil, fakeKeeperStream{onLease: func(l *linkpb.Lease) {
				last, longest = time.Now(), max(longest, time.Since(last))
				k.heard.Store(true)
				if !l.Overloaded {
					t.Errorf("%v does not announce the overload", l)
				}
			}})
			if err != nil || longest != want {
				t.Errorf("protocol %d: renewals every %s, error %v; want %s", protocol, longest, err, want)
			}
		})
	}
}

// lastLease is a stream whose agent freezes after one renewal.
type lastLease struct {
	linkpb.Link_KeeperClient
	ctx   context.Context
	lease *linkpb.Lease
	sent  atomic.Bool
}

func (s *lastLease) Recv() (*linkpb.KeeperOrder, error) {
	if !s.sent.Swap(true) {
		return &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Lease{Lease: s.lease}}, nil
	}
	<-s.ctx.Done()
	return nil, s.ctx.Err()
}

func TestOverload_ClientsWaitLonger(t *testing.T) {
	for overloaded, want := range map[bool]time.Duration{false: 2700 * time.Millisecond, true: 6750 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			watch, began := watchAgent(cancel, searchAmong("a"), "a"), time.Now()
			defer watch.stop()
			_, err := receive(ctx, &lastLease{ctx: ctx, lease: &linkpb.Lease{Overloaded: overloaded}}, endpoint[linkpb.KeeperReport, linkpb.KeeperOrder]{
				leader: (*linkpb.KeeperOrder).GetLeader, lease: (*linkpb.KeeperOrder).GetLease, deliver: func(context.Context, *linkpb.KeeperOrder) {},
			}, watch)
			if waited := time.Since(began); waited != want {
				t.Errorf("overloaded %t: %v after %s, want %s", overloaded, err, waited, want)
			}
		})
	}
}

package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func shortSilenceLimit(s *Server) { s.silentAfter = 90 * time.Millisecond }

func TestWatchHosts_AlternatesSilentAndResponsive(t *testing.T) {
	a := startAgent(t, "", shortSilenceLimit)
	node, err := dial(t, a.address).Node(testContext(t))
	if err := errors.Join(err, node.Send(helloOf("u0", "u1"))); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		// Without messages, the host is reported as silent once, with all its GPUs.
		silent := await[HostSilent](t, a.recorder, i+1)
		if got := silent[i].UUIDs; !slices.Equal(got, []string{"u0", "u1"}) {
			t.Fatalf("%v is silent, want [u0 u1]", got)
		}
		lastContact, ok := a.LastContact("u1")
		if !ok || time.Since(lastContact) < a.silentAfter {
			t.Errorf("the last contact was %s ago (known: %t), want at least %s", time.Since(lastContact), ok, a.silentAfter)
		}
		if err := node.Send(new(linkpb.NodeReport)); err != nil {
			t.Fatal(err)
		}
		if got := await[HostResponsive](t, a.recorder, i+1)[i].UUIDs; !slices.Equal(got, []string{"u0", "u1"}) {
			t.Fatalf("responsive GPUs = %v, want [u0 u1]", got)
		}
	}
	// HostSilent and HostResponsive alternate, however the goroutines are scheduled.
	events, _ := a.all()
	silent := false
	for _, e := range events {
		switch e.(type) {
		case HostSilent:
			if silent {
				t.Fatalf("HostSilent was emitted twice in a row: %v", events)
			}
			silent = true
		case HostResponsive:
			if !silent {
				t.Fatalf("HostResponsive was emitted without HostSilent: %v", events)
			}
			silent = false
		}
	}
}

// A new leader has ended all streams itself, so a node that waits before reconnecting does not count as silent.
func TestWatchHosts_GrantsAGracePeriodAfterAnElection(t *testing.T) {
	a := startAgent(t, "", func(s *Server) { s.silentAfter = 300 * time.Millisecond })
	node, err := dial(t, a.address).Node(testContext(t))
	if err := errors.Join(err, node.Send(helloOf("u0"))); err != nil {
		t.Fatal(err)
	}
	await[DriverHello](t, a.recorder, 1)
	started := time.Now()
	a.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
	before := len(await[HostSilent](t, a.recorder, 0))
	await[HostSilent](t, a.recorder, before+1)
	if after := time.Since(started); after < reconnectWithin {
		t.Errorf("the host was reported silent after %s, before it could reconnect", after)
	}
}

// newIdleServer returns a server that is not serving. Tests advance its time by hand.
func newIdleServer() (*Server, *recorder) {
	r := newRecorder()
	return NewServer(hclog.NewNullLogger(), r.observe, Guard{}), r
}

// ageHosts moves the last contact of every host into the past.
func ageHosts(s *Server, by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.hosts.byLastContact.Front(); e != nil; e = e.Next() {
		h := e.Value.(*host)
		h.lastContact = h.lastContact.Add(-by)
	}
}

func TestSilentSince_ReportsAHostOnce(t *testing.T) {
	s, _ := newIdleServer()
	s.join([]string{"u0"})
	now := time.Now()
	if got := s.markSilent(now.Add(-SilentAfter)); len(got) > 0 {
		t.Errorf("%v is silent immediately after joining", got)
	}
	if got := s.markSilent(now.Add(time.Millisecond)); len(got) != 1 {
		t.Errorf("silent hosts: %v, want one", got)
	}
	if got := s.markSilent(now.Add(time.Hour)); len(got) > 0 {
		t.Errorf("%v was reported silent twice", got)
	}
}

// sendHeartbeats sends heartbeats from the hosts in [first, end) for the virtual duration d.
func sendHeartbeats(s *Server, first, end int, d time.Duration) {
	for started := time.Now(); time.Since(started) < d; time.Sleep(HeartbeatInterval / 4) {
		for i := first; i < end; i++ {
			s.join([]string{fmt.Sprint("u", i)})
		}
	}
	synctest.Wait()
}

func TestWatchHosts_ReportsWithinASecondAtAnySize(t *testing.T) {
	for _, c := range []struct{ silent, all int }{{1, 1}, {1, 4}, {4, 5}, {1000, 2000}, {2000, 2000}} {
		synctest.Test(t, func(t *testing.T) {
			s, r := newIdleServer()
			go s.watchHosts(t.Context())
			sendHeartbeats(s, 0, c.all, time.Second)
			sendHeartbeats(s, c.silent, c.all, time.Second-HeartbeatInterval/4)
			if got := len(await[HostSilent](t, r, 0)); got != c.silent {
				t.Errorf("%d of %d hosts are silent, and %d were reported", c.silent, c.all, got)
			}
		})
	}
}

func TestWatchHosts_ReportsIsolationOncePerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newIdleServer()
		go s.watchHosts(t.Context())
		expect := func(after time.Duration, want int, when string) {
			t.Helper()
			sendHeartbeats(s, 0, 0, after)
			if got := len(await[Isolated](t, r, 0)); got != want {
				t.Errorf("%s: %d Isolated events, want %d", when, got, want)
			}
		}
		sendHeartbeats(s, 0, 2, time.Second)
		expect(time.Minute, 0, "as a follower")
		s.SetLeader(true, "", gang.Sealed{})
		expect(time.Minute, 0, "without a host in this term")
		sendHeartbeats(s, 0, 2, time.Second)
		sendHeartbeats(s, 0, 1, time.Minute)
		expect(isolatedAfter-time.Second, 0, "after a short outage")
		expect(2*time.Second, 1, "after a longer one")
		expect(time.Hour, 1, "an hour later")
	})
}

// While Nomad restarts on many hosts, only their keepers send messages. A host that dies is still detected just as
// quickly, and no other host is reported as silent.
func TestWatchHosts_HostsWithOnlyKeepersAreNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newIdleServer()
		ctx, end := context.WithCancel(t.Context())
		const all, keeperOnly = 100, 60
		started := time.Now()
		for i := range all {
			uuids := []string{fmt.Sprint("u", i)}
			s.join(uuids)
			k := &keeperStream{uuids: uuids, probe: make(chan struct{}, 1)}
			every := HeartbeatInterval // the driver plugin's heartbeats, or else the keeper's responses to renewals
			if i < keeperOnly {
				every = renewInterval
				s.keepers[Keeper{Lane: gang.LaneID(uuids[0])}] = k
			}
			go func() {
				time.Sleep(every * time.Duration(i) / all)
				s.join(uuids)
				for tick := time.NewTicker(every); i < all-1 || time.Since(started) < 5*time.Second; s.join(uuids) {
					select {
					case <-tick.C:
					case <-k.probe:
						time.Sleep(2 * time.Millisecond)
					case <-ctx.Done():
						return
					}
				}
			}()
		}
		go s.watchHosts(ctx)
		time.Sleep(5*time.Second + HeartbeatInterval + time.Second)
		events, _ := r.all()
		if len(events) != 1 || !slices.Equal(events[0].(HostSilent).UUIDs, []string{fmt.Sprint("u", all-1)}) {
			t.Errorf("events = %v, want only HostSilent for the last host", events)
		}
		end()
		synctest.Wait()
	})
}

// Two keepers connect before the driver plugin reports that their GPUs are on one host. From then on, a message from
// either keeper counts for the whole host.
func TestHostIndex_AnyProcessKeepsItsHostAlive(t *testing.T) {
	s, _ := newIdleServer()
	s.join([]string{"u0", "u1"})
	s.join([]string{"u6", "u7"})
	s.join([]string{"u9"}) // another host
	s.join([]string{"u0", "u1", "u2", "u3", "u4", "u5", "u6", "u7"})
	ageHosts(s, time.Minute)
	s.join([]string{"u6", "u7"})
	silent := s.markSilent(time.Now().Add(-SilentAfter))
	if len(silent) != 1 || !slices.Equal(silent[0], []string{"u9"}) {
		t.Errorf("%v are silent, want [u9] alone", silent)
	}
	if lastContact, ok := s.LastContact("u2"); !ok || time.Since(lastContact) > time.Minute/2 {
		t.Errorf("the last contact with u2 was %s ago (known: %t), want a recent one", time.Since(lastContact), ok)
	}
	if _, ok := s.LastContact("u8"); ok {
		t.Error("LastContact knows a GPU that no host reported")
	}
}

// If another client claims a host's GPU, the host reclaims it with its next message.
func TestHostIndex_HostReclaimsItsGPUs(t *testing.T) {
	s, _ := newIdleServer()
	own := []string{"u0", "u1"}
	h := s.join(own)
	other := s.join([]string{"u9"})
	s.join([]string{"u9", "u1"})
	if s.hosts.byUUID["u1"] != other {
		t.Fatal("the other host did not claim u1")
	}
	if s.rejoin(h, own) != h || s.hosts.byUUID["u1"] != h {
		t.Error("the first host did not reclaim u1")
	}
	if !slices.Equal(h.uuids, own) {
		t.Errorf("the host's GPUs = %v, want [u0 u1]", h.uuids)
	}
}

// The driver plugin sends its node's heartbeats. While it is down, as during a Nomad restart, the node's keepers are
// probed before the node counts as silent.
func TestProbeKeepers_WhileTheDriverIsDown(t *testing.T) {
	a := startAgent(t, "", func(s *Server) { s.silentAfter = time.Hour })
	hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "l", GpuUuids: []string{"u0"}} }
	runInBackground(t, func(ctx context.Context) error {
		return RunKeeper(ctx, clientConfigFor(a.address), hello, NewQueue(10), make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 1)
	a.join([]string{"u1"}) // another host, which will send nothing
	ageHosts(a.Server, 50*time.Minute)
	a.probeKeepers(time.Now())
	for deadline := time.Now().Add(testTimeout); ; <-time.After(time.Millisecond) {
		if lastContact, _ := a.LastContact("u0"); time.Since(lastContact) < time.Minute {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the keeper did not respond to the probe")
		}
	}
	if lastContact, _ := a.LastContact("u1"); time.Since(lastContact) < time.Minute {
		t.Error("a host without processes has a recent contact")
	}
}

// A new leader gives all hosts a grace period to reconnect. Hosts that have only keepers are also judged when it
// ends, so they must be probed during it.
func TestProbeKeepers_DuringTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newIdleServer()
		uuids := []string{"u0"}
		k := &keeperStream{uuids: uuids, probe: make(chan struct{}, 1)}
		s.join(uuids)
		s.keepers[Keeper{Lane: "l"}] = k
		ctx, end := context.WithCancel(t.Context())
		go s.watchHosts(ctx)
		go func() {
			for {
				select {
				case <-k.probe:
					s.join(uuids)
				case <-ctx.Done():
					return
				}
			}
		}()
		synctest.Wait()
		s.SetLeader(true, "", gang.Sealed{})
		time.Sleep(10 * time.Second) // virtual time
		end()
		synctest.Wait()
		if events, _ := r.all(); len(events) > 0 {
			t.Errorf("got the event %T%+v, want none", events[0], events[0])
		}
	})
}

func TestNode_NewestDriverStreamWins(t *testing.T) {
	s, r := newIdleServer()
	h := s.join([]string{"u0"})
	first := s.registerDriver(t.Context(), h, helloOf("u0").GetHello())
	second := s.registerDriver(t.Context(), h, helloOf("u0").GetHello())
	s.unregisterDriver(h, first)
	if events, _ := r.all(); len(events) != 2 {
		t.Errorf("events %v, want two hellos", events)
	}
	s.unregisterDriver(h, second)
	if got := await[DriverGone](t, r, 1); !slices.Equal(got[0].UUIDs, []string{"u0"}) {
		t.Errorf("%v is gone", got)
	}
}

// A driver plugin's hello may change while its stream is open.
func TestRunNode_ResendsAChangedHello(t *testing.T) {
	a := startAgent(t, "", nil)
	changed := make(chan struct{})
	var notice atomic.Pointer[linkpb.SpotNotice]
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.NodeHello {
			return &linkpb.NodeHello{Protocol: Protocol, GpuUuids: []string{"u0"}, Spot: true, Notice: notice.Load()}
		}
		return RunNode(ctx, clientConfigFor(a.address), HeartbeatInterval, Node{Hello: hello, Changed: changed})
	})
	if first := await[DriverHello](t, a.recorder, 1)[0].Hello; !first.Spot || first.Notice != nil {
		t.Errorf("first hello = %v, want a spot node without a notice", first)
	}
	notice.Store(&linkpb.SpotNotice{LeftMillis: 30_000})
	changed <- struct{}{}
	if next := await[DriverHello](t, a.recorder, 2)[1].Hello; next.Notice.GetLeftMillis() != 30_000 {
		t.Errorf("second hello = %v, want the spot notice", next)
	}
	if gone := await[DriverGone](t, a.recorder, 0); len(gone) > 0 {
		t.Errorf("its stream ended: %v", gone)
	}
}

func TestWatchHosts_GraceIfLeadingBeforeItStarts(t *testing.T) {
	started := time.Now()
	a := startAgent(t, "", func(s *Server) {
		shortSilenceLimit(s)
		s.join([]string{"u0"})
		s.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
	})
	await[HostSilent](t, a.recorder, 1)
	if after := time.Since(started); after < reconnectWithin {
		t.Errorf("the host was reported silent after %s, before it could reconnect", after)
	}
}

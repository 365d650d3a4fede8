package link

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestServer_RequiresHelloFirst(t *testing.T) {
	a := startAgent(t, "", nil)
	node, err := dial(t, a.address).Node(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Send(new(linkpb.NodeReport)); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Recv(); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "hello") {
		t.Errorf("a heartbeat before the hello: %v, want InvalidArgument", err)
	}
	for name, first := range map[string]*linkpb.KeeperReport{
		"a report before the hello": stepOf(1), "a hello without a lane": admitOf("", linkpb.LaneState_LANE_STATE_NEW), "nothing": {},
	} {
		k, err := dial(t, a.address).Keeper(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := k.Send(first); err != nil {
			t.Fatal(err)
		}
		if _, err := k.Recv(); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "lane") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if events, _ := a.all(); len(events) > 0 {
		t.Errorf("refused streams were observed: %v", events)
	}
}

func TestServer_FirstMessageNamesTheLeader(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		s.SetLeader(false, "10.0.0.7:4751", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 5}})
	})
	ctx := testContext(t)
	node, err1 := dial(t, a.address).Node(ctx)
	device, err2 := dial(t, a.address).Device(ctx)
	keeper, err3 := dial(t, a.address).Keeper(ctx)
	if err := errors.Join(err1, err2, err3, node.Send(helloOf("u")), keeper.Send(admitOf("l", linkpb.LaneState_LANE_STATE_NEW))); err != nil {
		t.Fatal(err)
	}
	n, err1 := node.Recv()
	d, err2 := device.Recv() // before the plugin has sent anything
	k, err3 := keeper.Recv()
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	for name, l := range map[string]*linkpb.Leader{"node": n.GetLeader(), "device": d.GetLeader(), "keeper": k.GetLeader()} {
		if l.GetSelf() || l.GetAddress() != "10.0.0.7:4751" || l.GetFence().GetIndex() != 5 {
			t.Errorf("the %s stream begins with %v", name, l)
		}
	}
}

// A plugin considers a silent agent dead, so the agent repeats the Leader message.
func TestServer_RepeatsTheLeaderMessage(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		s.renewEvery = 20 * time.Millisecond
		s.maxMissed = math.MaxInt
	})
	ctx := testContext(t)
	node, err := dial(t, a.address).Node(ctx)
	device, err2 := dial(t, a.address).Device(ctx)
	if err := errors.Join(err, err2, node.Send(helloOf("u"))); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		n, err := node.Recv()
		d, err2 := device.Recv()
		if err := errors.Join(err, err2); err != nil || n.GetLeader() == nil || d.GetLeader() == nil {
			t.Fatalf("the plugins received %v and %v (%v), want Leader messages", n, d, err)
		}
	}
}

func TestSend_StampsOrdersWithTerm(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 2, Index: 7}))
	if a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{}) {
		t.Error("Send accepted an order for a lane without a keeper")
	}
	k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	forged := &linkpb.Fence{Epoch: 9, Index: 9}
	if !a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Fence: forged, Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{Gang: "g", Attempt: 3}}}) {
		t.Fatal("Send rejected the order")
	}
	order := k.next()
	for order.GetLease() != nil {
		order = k.next()
	}
	if f := order.GetFence(); order.GetRun().GetGang() != "g" || f.GetEpoch() != 2 || f.GetIndex() != 7 {
		t.Errorf("got %v, want the run of g with epoch 2 and index 7", order)
	}
}

// A new leader must receive the current state from every client.
func TestServer_RestartsStreamsWhenItBecomesLeader(t *testing.T) {
	a := startAgent(t, "", nil)
	k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	a.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 2}})
	for {
		if _, err := k.Recv(); err != nil {
			if status.Code(err) != codeReconnect {
				t.Errorf("the stream ended with %v", err)
			}
			break
		}
	}
	await[KeeperGone](t, a.recorder, 1)
}

// Any agent renews the lease of an admitted keeper. A keeper that is not admitted never gets a lease.
func TestServer_RenewsOnlyAdmittedKeepers(t *testing.T) {
	lease := func(o *linkpb.KeeperOrder) bool { return o.GetLease() != nil }
	for _, c := range []struct {
		name     string
		isLeader bool
		state    linkpb.LaneState
		renewed  bool
	}{
		{"the leader, a new lane", true, linkpb.LaneState_LANE_STATE_NEW, false},
		{"a follower, a new lane", false, linkpb.LaneState_LANE_STATE_NEW, false},
		{"a follower, a lane that loads", false, linkpb.LaneState_LANE_STATE_LOADING, true},
		{"a follower, a lane that runs", false, linkpb.LaneState_LANE_STATE_BUSY, true},
		{"the leader, a lane that runs", true, linkpb.LaneState_LANE_STATE_BUSY, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := startAgent(t, "", func(s *Server) {
				s.renewEvery = 20 * time.Millisecond
				s.maxMissed = math.MaxInt
				s.SetLeader(c.isLeader, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
			})
			k := openKeeper(t, a, "lane", c.state)
			for range 5 { // five renewals; the first message names the leader
				order, err := k.Recv()
				if err != nil {
					t.Fatal(err)
				}
				if lease(order) && !c.renewed {
					t.Fatalf("a lane that was not admitted got %v", order)
				}
			}
			if c.renewed {
				if order := k.next(); order.GetLease().GetLeaseMillis() != uint32(Lease.Milliseconds()) {
					t.Errorf("got %v, want a lease of %s", order, Lease)
				}
			}
		})
	}
}

func TestServer_SendsNoLeaseBeforeAdmissionOrAfterRefusal(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		s.renewEvery = 20 * time.Millisecond
		s.maxMissed = math.MaxInt
		s.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
	})
	for range 20 {
		k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_NEW)
		a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: &linkpb.Admitted{LeaseMillis: 15000}}})
		if order := k.next(); order.GetAdmitted() == nil {
			t.Fatalf("the first order is %v, want the admission", order)
		}
		if order := k.next(); order.GetLease() == nil {
			t.Fatalf("after the admission came %v, want a lease", order)
		}
		a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: &linkpb.Refused{Reason: "closing"}}})
		for order := k.next(); order.GetNotAdmitted() == nil; order = k.next() {
			if order.GetLease() == nil {
				t.Fatalf("got %v", order)
			}
		}
		for range 3 {
			order, err := k.Recv()
			if err != nil {
				t.Fatal(err)
			}
			if order.GetLease() != nil {
				t.Fatal("a lane that was refused got a lease")
			}
		}
	}
}

func TestKeeper_NewestStreamWins(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	first := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	second := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	if !a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{Reason: "idle"}}}) {
		t.Fatal("Send rejected the order")
	}
	for second.next().GetClose() == nil {
	}
	closeStream(t, first)
	if events, _ := a.all(); slices.Contains(events, Event(KeeperGone{keeperNamed("lane")})) {
		t.Error("the end of the replaced stream emitted KeeperGone")
	}
	closeStream(t, second)
	if got := await[KeeperGone](t, a.recorder, 1); got[0].Keeper.Lane != "lane" {
		t.Errorf("%v is gone", got)
	}
	if a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{}) {
		t.Error("Send accepted an order for a lane whose keeper is gone")
	}
}

// closeStream closes the client's side of a stream, and waits for the agent to close its side.
func closeStream(t *testing.T, k *keeper) {
	t.Helper()
	if err := k.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for {
		order, err := k.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil || order.GetClose() != nil {
			t.Fatalf("the stream ended with %v, %v", order, err)
		}
	}
}

// A keeper's reports are observed in order, and before its KeeperGone event.
func TestKeeper_ReportsAreObservedInOrder(t *testing.T) {
	a := startAgent(t, "", nil)
	k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_BUSY)
	const steps = 200
	for i := range uint32(steps) {
		k.sendReport(stepOf(i))
	}
	if err := k.CloseSend(); err != nil {
		t.Fatal(err)
	}
	await[KeeperGone](t, a.recorder, 1)
	events, _ := a.all()
	if len(events) != steps+2 {
		t.Fatalf("%d events, want the hello, %d steps and the end", len(events), steps)
	}
	for i := range uint32(steps) {
		if got := events[i+1].(KeeperReported).Report.GetStep(); got == nil || got.I != i {
			t.Fatalf("event %d is %v, want step %d", i+1, events[i+1], i)
		}
	}
}

// A keeper that reads no orders is disconnected. It will reconnect and report its state.
func TestServer_DisconnectsStuckKeeper(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	run := &linkpb.Run{Gang: "g", Params: make([]byte, 256<<10)}
	accepted := 0
	for a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}}) {
		accepted++
		if accepted > 100*maxQueuedOrders {
			t.Fatal("orders pile up without a limit")
		}
	}
	if accepted < maxQueuedOrders {
		t.Errorf("Send accepted %d orders, want at least %d", accepted, maxQueuedOrders)
	}
	await[KeeperGone](t, a.recorder, 1)
	for i := 0; ; i++ {
		if _, err := k.Recv(); err != nil {
			return
		}
		if i > accepted {
			t.Fatal("the stream did not end")
		}
	}
}

// Nomad may start a second allocation of a lane, with its own keeper. Neither keeper receives the other's orders, or
// replaces its stream.
func TestKeeper_AllocationsOfOneLaneAreIndependent(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 7}))
	first := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_BUSY)
	stream, err := dial(t, a.address).Keeper(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	second := &keeper{t, stream}
	admit := admitOf("lane", linkpb.LaneState_LANE_STATE_NEW)
	admit.GetAdmit().Allocation = "another"
	second.sendReport(admit)
	await[KeeperReported](t, a.recorder, 2)
	refused := &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: &linkpb.Refused{Reason: "one is enough"}}}
	if !a.Send(Keeper{"lane", "another"}, refused) {
		t.Fatal("the second keeper cannot be reached")
	}
	if got := second.next().GetNotAdmitted(); got == nil {
		t.Error("the second keeper did not get its refusal")
	}
	if err := second.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if got := await[KeeperGone](t, a.recorder, 1); got[0].Keeper.Allocation != "another" {
		t.Errorf("KeeperGone = %+v, want the second allocation", got[0])
	}
	if !a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{}}}) {
		t.Fatal("the first keeper cannot be reached any more")
	}
	for {
		if order := first.next(); order.GetClose() != nil {
			break
		} else if order.GetLease() == nil {
			t.Fatalf("the first keeper got %v", order)
		}
	}
}

// An exiting agent redirects its nodes, which may know no other address.
func TestServer_RedirectsNodesOnShutdown(t *testing.T) {
	next := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 2}))
	last := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	for _, gpu := range []string{"u0", "u1", "u2"} {
		runNode(t, clientConfigFor(last.address), gpu)
	}
	await[DriverHello](t, last.recorder, 3)
	last.SetLeader(false, next.address, gang.Sealed{})
	last.stop()
	await[DriverHello](t, next.recorder, 3)
}

// If a node's driver plugin is frozen while another of its processes is alive, the plugin's stream ends, and it no
// longer counts as connected.
func TestServer_DisconnectsFrozenProcess(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		s.renewEvery = 50 * time.Millisecond
		s.maxMissed = 10
	})
	frozen, err := dial(t, a.address).Node(testContext(t))
	if err := errors.Join(err, frozen.Send(helloOf("u0"))); err != nil {
		t.Fatal(err)
	}
	await[DriverHello](t, a.recorder, 1)
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "l", GpuUuids: []string{"u0"}} }
		return RunKeeper(ctx, clientConfigFor(a.address), hello, NewQueue(10), make(chan *linkpb.KeeperOrder, 10_000))
	})
	for err = nil; err == nil; {
		_, err = frozen.Recv()
	}
	if status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("the frozen plugin's stream ended with %v, want DeadlineExceeded", err)
	}
	await[DriverGone](t, a.recorder, 1)
	if gone := await[KeeperGone](t, a.recorder, 0); len(gone) > 0 {
		t.Error("the keeper, which answers, was disconnected too")
	}
}

// A busy agent can read an abandoned stream after the one that replaced it.
func TestKeeper_ReplacedStreamRestartsWhenItsReplacementEnds(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	live := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_BUSY)
	closeStream(t, openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_BUSY))
	requireReconnect(t, live.Recv)
}

func TestNode_ReplacedStreamRestartsWhenItsReplacementEnds(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	var streams []linkpb.Link_NodeClient
	for i := range 2 {
		stream, err := dial(t, a.address).Node(testContext(t))
		if err == nil {
			err = stream.Send(helloOf("u0"))
		}
		if err != nil {
			t.Fatal(err)
		}
		await[DriverHello](t, a.recorder, i+1)
		streams = append(streams, stream)
	}
	if err := streams[1].CloseSend(); err != nil {
		t.Fatal(err)
	}
	requireReconnect(t, streams[0].Recv)
}

// requireReconnect requires that a stream ends with a request to reconnect immediately.
func requireReconnect[O any](t *testing.T, receive func() (*O, error)) {
	t.Helper()
	var err error
	for err == nil {
		_, err = receive()
	}
	if status.Code(err) != codeReconnect {
		t.Errorf("the stream ended with %v, want a request to reconnect", err)
	}
}

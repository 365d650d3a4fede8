package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// startGang submits a gang, waits until it runs, and returns it with its members' keepers. nodesPerLeaf is the
// cluster's topology, as in newWorld.
func (w *world) startGang(nodesPerLeaf int, spec gang.Spec) (gang.ID, []*simKeeper) {
	w.t.Helper()
	id := w.submit(spec)
	w.until(nodesPerLeaf, "running", func() bool { return w.state(id) == gang.Running })
	var keepers []*simKeeper
	for _, m := range w.core.gangs.Get(id).Members() {
		keepers = append(keepers, w.keepers[m.Lane])
	}
	return id, keepers
}

// tickFor sends the core one tick per second for d, and no other inputs.
func (w *world) tickFor(d time.Duration) {
	for range d / time.Second {
		w.now = w.now.Add(time.Second)
		w.send(msg.Tick{})
	}
}

// A process in an uninterruptible system call survives any kill. Its gang does not wait for it, and its GPUs stay withheld.
func TestStuckLane_IsAbandonedAndHoldsItsGPUs(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	delete(w.keepers, k.lane) // it receives the order, but never responds
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.tickFor(closeWithin - time.Second)
	if w.state(id) != gang.Stopping {
		t.Fatalf("before the close timeout the gang is %s, want stopping", w.state(id))
	}
	w.tickFor(2 * time.Second)
	if w.state(id) != gang.Cancelled {
		t.Fatalf("after %s the gang is %s, want cancelled", closeWithin, w.state(id))
	}
	l := w.core.lanes.Get(k.lane)
	if l == nil || l.State() != gang.LaneClosing || !l.Abandoned() {
		t.Fatalf("the gang's lane is %+v", l)
	}
	w.startTerm(2) // a failover does not free the GPUs either
	w.keepers[k.lane] = k
	k.disconnected = true
	w.reconnect(k)
	w.until(2, "all reports have arrived", func() bool { return w.core.step.Deciding() && len(w.inbox) == 0 })
	w.tickFor(2 * closeWithin)
	node := w.core.engine.Cluster().Node(k.node.id)
	if node.Free() != 0 {
		t.Errorf("GPUs %v of the abandoned lane are free, want none", node.Free().Indexes())
	}
	w.send(msg.KeeperClosed{Keeper: k.id(), Reason: "cancelled"})
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Stopped: true}})
	if node.Free().Count() != 8 {
		t.Errorf("after the lane ended, GPUs %v are free, want all 8", node.Free().Indexes())
	}
}

func TestPublish_IsRetriedAfterStoreOutage(t *testing.T) {
	down := errors.New("connection refused")
	for name, c := range map[string]struct {
		answer msg.Published
		outage time.Duration
		want   gang.State
	}{
		"the store recovers":                     {msg.Published{Manifest: msg.Manifest{Attempt: 1, Fence: gang.Fence{Epoch: 1, Index: 1}, Artifact: &gang.Artifact{}}}, 0, gang.Succeeded},
		"the store stays down":                   {msg.Published{Err: down}, publishTimeout, gang.Failed},
		"another result was published meanwhile": {msg.Published{Err: fmt.Errorf("write it: %w", msg.ErrPublished)}, 0, gang.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 31, 1, 1)
			id := w.submit(simSpec(8, 8))
			w.until(1, "finishing", func() bool { return w.state(id) == gang.Finishing })
			run := w.core.gangs.Get(id).Run()
			w.until(1, "no lane", func() bool {
				maps.DeleteFunc(w.calls, func(_ string, calls []msg.Action) bool { _, publish := calls[0].(msg.Publish); return publish })
				return w.core.lanes.Count() == 0
			})
			w.send(msg.Published{Run: run, Err: down})
			w.tickFor(time.Second)
			if len(w.calls) != 1 {
				t.Fatalf("a second after the failure, the pending calls are %v, want one retry", w.calls)
			}
			c.answer.Run = run
			if c.outage > 0 {
				w.send(msg.Published{Run: run, Err: down})
				w.now = w.now.Add(c.outage)
			}
			w.send(c.answer)
			if w.state(id) != c.want {
				t.Errorf("the gang is %s: %s", w.state(id), w.core.gangs.Get(id).Why())
			}
			if got := w.core.gangs.Get(id).Artifact() != nil; got != (c.want == gang.Succeeded) {
				t.Errorf("the gang is %s, and its record has an artifact: %t", w.state(id), got)
			}
		})
	}
}

// The next attempt must not inherit a stopped attempt's artifact.
func TestStoppedAttempt_LeavesNoArtifact(t *testing.T) {
	w := readyWorld(t, 32, 2, 2)
	id, keepers := w.startGang(2, simSpec(16, 8))
	w.send(msg.KeeperResult{Keeper: keepers[0].id(), Run: keepers[0].run, Artifact: &gang.Artifact{Key: "artifacts/first", SHA256: "first"}})
	w.send(msg.LaneJobRemoved{Lane: keepers[1].lane})
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Preempting || rec.Artifact != nil {
		t.Errorf("the gang is %s, and has the artifact %v", rec.State, rec.Artifact)
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if got := w.manifest[id]; got.Artifact.SHA256 != string(id) || got.Attempt != 2 {
		t.Errorf("the published result is %+v", got)
	}
}

func TestClosedLane_RefusesItsKeeper(t *testing.T) {
	w := readyWorld(t, 33, 1, 1)
	id, keepers := w.startGang(1, simSpec(8, 8))
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.send(msg.KeeperClosed{Keeper: keepers[0].id(), Reason: "cancelled"})
	if l := w.core.lanes.Get(keepers[0].lane); l == nil || l.State() != gang.LaneClosed {
		t.Fatalf("the lane is %+v", l)
	}
	out := w.core.Step(w.now, msg.KeeperAdmit{Keeper: keepers[0].id(), Address: "10.0.0.1", State: msg.KeeperIdle})
	if !slices.ContainsFunc(out.Actions, func(a msg.Action) bool { r, ok := a.(msg.RefuseLane); return ok && r.To == keepers[0].id() }) {
		t.Errorf("the keeper gets %v, want a RefuseLane", out.Actions)
	}
}

// Other Nomad jobs can fill a node. Once one gang has failed to be placed there, the next ones avoid it.
func TestFullNode_IsExcludedDuringBackoff(t *testing.T) {
	w := readyWorld(t, 34, 2, 2)
	first := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(first).Members()[0]
	w.send(msg.LaneBlocked{Lane: m.Lane, Reason: "memory exhausted"})
	w.tickFor(blockedLaneTimeout + time.Second)
	next := w.submit(simSpec(16, 8))
	if got := w.core.gangs.Get(first).Record(); got.Members[0].Node == m.Node {
		t.Errorf("the gang is placed on %s again", m.Node)
	}
	if w.state(next) != gang.Queued {
		t.Errorf("the next gang is %s, want queued", w.state(next))
	}
	status := w.core.View().Nodes()[slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.id == m.Node })]
	if status.State != client.NodeFull || !strings.Contains(status.Why, "memory exhausted") {
		t.Errorf("the node is %q: %s", status.State, status.Why)
	}
	w.until(2, "the first gang's success", func() bool { return w.state(first) == gang.Succeeded })
	w.now = w.now.Add(placementBackoff)
	w.until(2, "the next gang's success", func() bool { return w.state(next) == gang.Succeeded })
}

// Excluding a node can make the engine stop the same gang whose lane has just failed to open there.
func TestOpenFailure_StopsTheGangOnce(t *testing.T) {
	w := readyWorld(t, 49, 2, 2)
	w.blockKeepers()
	spec := simSpec(16, 8)
	spec.Tier = "background"
	id := w.submit(spec)
	m := w.core.gangs.Get(id).Members()[0]
	next := w.submit(simSpec(8, 8)) // it cannot preempt the first gang yet
	w.now = w.now.Add(time.Second)
	w.send(msg.LaneOpened{Lane: m.Lane, Err: errors.New("500: No cluster leader")})
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Queued || !strings.Contains(rec.Why, "No cluster leader") {
		t.Errorf("the gang is %s: %s", rec.State, rec.Why)
	}
	w.until(2, "the other gang's launch", func() bool { return w.state(next) == gang.Launching })
}

// Under load, Nomad is slow to count a closed lane's GPUs as free. Once it does, the node's exclusion ends.
func TestFullNode_ReturnsOnceNomadPlacesTheLane(t *testing.T) {
	for _, j := range []msg.LaneJob{{Allocation: "late"}, {Allocation: "late", Ended: true}} {
		w := readyWorld(t, 48, 1, 1)
		w.blockKeepers()
		id := w.submit(simSpec(8, 8))
		j.Lane = w.core.gangs.Get(id).Members()[0].Lane
		w.send(msg.LaneBlocked{Lane: j.Lane, Reason: "devices exhausted"})
		w.tickFor(blockedLaneTimeout + time.Second)
		if w.sizeOf("health.Judge.exclusions") != 1 {
			t.Fatalf("%d nodes are excluded", w.sizeOf("health.Judge.exclusions"))
		}
		w.send(msg.LaneJobChanged{Job: j})
		if w.sizeOf("health.Judge.exclusions") != 0 {
			t.Errorf("after %+v the node is still excluded", j)
		}
	}
}

func TestRemovedNode_IsDroppedAfterItsLanesClose(t *testing.T) {
	w := readyWorld(t, 35, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.NodeRemoved{ID: k.node.id})
	if w.core.engine.Cluster().Node(k.node.id) == nil {
		t.Fatal("the node was dropped while it still has a lane")
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded && w.core.lanes.Count() == 0 })
	if n := w.core.engine.Cluster().Node(k.node.id); n != nil || w.core.nodes.Removed(k.node.id) {
		t.Error("the node was not dropped after its lane closed")
	}
	w.send(msg.SubmitRequest{Specs: []gang.Spec{simSpec(16, 8)}, Reply: 900})
	if err := w.answers[900].Err; err == nil {
		t.Error("a gang for two nodes is accepted by a cluster of one")
	}
	w.send(msg.NodeChanged{Node: w.nodeView(slices.Index(w.nodes, k.node), 2)})
	again := w.submit(simSpec(16, 8))
	w.until(2, "success on both", func() bool { return w.state(again) == gang.Succeeded })
}

// A submission is written atomically, even if some of its gangs start in the step that accepts them.
func TestSubmit_WritesOneBatch(t *testing.T) {
	w := readyWorld(t, 36, 4, 2)
	in := msg.SubmitRequest{Reply: 1}
	for range gangs.MaxSpecs {
		in.Specs = append(in.Specs, simSpec(1, 1))
	}
	out := w.core.Step(w.now, in)
	created := 0
	for _, change := range out.Batches[0] {
		if change.Create {
			created++
		}
	}
	if created != 2*gangs.MaxSpecs || len(out.Batches) < 2 {
		t.Errorf("the first of %d batches creates %d records, want all %d", len(out.Batches), created, 2*gangs.MaxSpecs)
	}
}

// A gang ID is never reused, because its result is stored under it permanently. This holds for bursts of submissions,
// for archived gangs, and when the next leader's clock is behind.
func TestGangIDs_AreNeverReused(t *testing.T) {
	w := twoFinishedWorld(t, 47)
	seen := make(map[gang.ID]bool)
	for range 3 {
		for range 20 {
			in := msg.SubmitRequest{Reply: 900, Templates: map[string]msg.Template{"ddim": {Version: w.version}}, Specs: []gang.Spec{simSpec(8, 8), simSpec(8, 8)}}
			for _, g := range w.requestAnswer(in).Statuses {
				if seen[g.ID] {
					t.Fatalf("gang ID %s was assigned twice", g.ID)
				}
				seen[g.ID] = true
				w.send(msg.CancelRequest{ID: g.ID})
			}
		}
		w.until(2, "most gangs are archived", func() bool { return len(w.core.gangs.All()) <= 2 })
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		w.now = w.now.Add(-time.Second)
	}
	if len(seen) != 120 {
		t.Errorf("%d gangs were accepted", len(seen))
	}
}

// The submission has the maximum number of gangs, the longest names, and params that grow sixfold when they are encoded.
func TestSubmit_SizeLimit(t *testing.T) {
	label := strings.Repeat("l", gang.MaxLabelLen)
	accepted := 0
	refused := 0
	for pad := 0; pad < 900; pad += 20 { // the limit is within this range
		in := msg.SubmitRequest{Reply: 1}
		for range gangs.MaxSpecs {
			s := simSpec(8, 0)
			s.Name = strings.Repeat("n", gang.MaxNameLen)
			s.Template = label
			s.Tenant = label
			s.MaxRun = gang.MaxDuration
			s.Estimate = gang.MaxDuration
			s.GPU = "H100-80GB"
			s.Params = fmt.Appendf(nil, `{"x":"%s"}`, strings.Repeat("<", pad))
			in.Specs = append(in.Specs, s)
		}
		if err := gangs.CheckSize(in.Specs); err != nil {
			if !isRefusal(err, "") {
				t.Errorf("with params of %d bytes: %v", pad, err)
			}
			refused++
			continue
		}
		accepted++
		w := readyWorld(t, 43, 4, 2)
		created := 0
		for _, change := range w.core.Step(w.now, in).Batches[0] {
			if change.Create {
				created++
			}
		}
		if created != 2*gangs.MaxSpecs {
			t.Errorf("with params of %d bytes the first batch creates %d records, want all %d", pad, created, 2*gangs.MaxSpecs)
		}
	}
	if accepted == 0 || refused == 0 {
		t.Errorf("%d submissions were accepted and %d refused, want some of each", accepted, refused)
	}
	large := simSpec(8, 8)
	large.Params = fmt.Appendf(nil, `{"x":"%s"}`, strings.Repeat("<", 60<<10))
	var refusal *gang.RefusedError
	if err := errors.Join(large.Validate(), gangs.CheckSize([]gang.Spec{large})); !errors.As(err, &refusal) || refusal.Gang != "sim" || refusal.Field != "params" {
		t.Errorf("one gang that is too large alone: %v", err)
	}
}

func TestReadyTimeout_NamesMemberThatDoesNotAccept(t *testing.T) {
	w := readyWorld(t, 37, 1, 1)
	id := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(id).Members()[0]
	w.send(msg.KeeperAdmit{Keeper: msg.Keeper{Lane: m.Lane, Allocation: "alloc"}, Address: "10.0.0.1", State: msg.KeeperIdle})
	w.tickFor(21 * time.Second)
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "member 0", "client-0", "ready_timeout") {
		t.Errorf("why = %q", why)
	}
}

func TestClip_KeepsValidUTF8(t *testing.T) {
	for n := range 4 {
		got := step.Clip(strings.Repeat("x", n) + strings.Repeat("€", maxWhy))
		if !utf8.ValidString(got) || len(got) > maxWhy+len("…") || len(got) < maxWhy-len("€") {
			t.Errorf("%d bytes: %s", len(got), fmt.Sprintf("%q", got[len(got)-8:]))
		}
	}
}

// A lost lane reconnects, but its processes hang. Its GPUs are only freed once its node confirms that they are gone.
func TestLostLane_HoldsItsGPUsAfterReconnecting(t *testing.T) {
	w := readyWorld(t, 38, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	k.hung = true
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.send(msg.HostSilent{UUIDs: k.node.uuids})
	w.elapse(reconnectGrace)
	w.send(msg.HostHeard{UUIDs: k.node.uuids})
	w.send(msg.KeeperAdmit{Keeper: k.id(), Address: k.address, State: msg.KeeperBusy})
	w.tickFor(2 * (simLease + lanes.LeaseMargin))
	node := w.core.engine.Cluster().Node(k.node.id)
	if node.Free() != 0 {
		t.Errorf("GPUs %v are free", node.Free().Indexes())
	}
	l := w.core.lanes.Get(k.lane)
	if l.Abandoned() {
		t.Errorf("the lane was abandoned before its close timeout: %s", l.Why())
	}
	notes := 0
	for range 2 * closeWithin / time.Second {
		w.now = w.now.Add(time.Second)
		for _, a := range w.core.Step(w.now, msg.Tick{}).Actions {
			if n, is := a.(msg.Log); is && slices.Contains(n.Args, any(l.ID())) {
				notes++
			}
		}
	}
	if notes != 1 || l.State() != gang.LaneLost || !l.Abandoned() {
		t.Errorf("the lane was logged %d times and is %s: %s; want it logged once, lost and abandoned", notes, l.State(), l.Why())
	}
	w.send(msg.KeeperGone{Keeper: k.id()})
	w.tickFor(simLease + lanes.LeaseMargin)
	if node.Free() != 0 {
		t.Errorf("after its stream broke, GPUs %v are free", node.Free().Indexes())
	}
	w.endKeeper(k, nil)
	w.reportHost(k.node)
	w.until(2, "the node's GPUs are free", func() bool { return node.Free().Count() == 8 })
}

// A running gang can lose some of its records. It is not restarted without its spec, and does not stay running without lanes.
func TestFailover_RunningGangWithMissingRecords(t *testing.T) {
	w := readyWorld(t, 39, 2, 2)
	w.runSteps = 100 // it must outlast the failover
	id, keepers := w.startGang(2, simSpec(16, 8))
	delete(w.kv, gang.SpecKey(id))
	w.expectFaults = true
	w.restart(2)
	w.until(2, "all reports have arrived", func() bool { return w.core.step.Deciding() && len(w.inbox) == 0 })
	w.send(msg.LaneJobRemoved{Lane: keepers[0].lane})
	w.until(2, "failed", func() bool { return w.state(id) == gang.Failed })
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "specification") {
		t.Errorf("why = %q", why)
	}

	id, keepers = w.startGang(2, simSpec(16, 8))
	for _, k := range keepers {
		delete(w.kv, gang.LaneKey(k.node.id, k.lane))
	}
	w.restart(2)
	w.until(2, "success in another attempt", func() bool { return w.state(id) == gang.Succeeded && w.core.gangs.Get(id).Attempt() == 2 })
}

// Nomad preempts according to its own priorities. The gang backs off and moves to another node, without spending a retry.
func TestNomadPreemption_MovesTheGang(t *testing.T) {
	w := readyWorld(t, 40, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted by allocation 1234"}})
	w.until(2, "queued", func() bool { return w.state(id) == gang.Queued })
	s := w.statusOf(w.core.gangs.Get(id), false)
	if s.Code != client.WaitBackoff || !strings.Contains(s.Why, "preempted by allocation 1234") {
		t.Errorf("the gang waits for %q, why = %q", s.Code, s.Why)
	}
	w.until(2, "running again", func() bool { return w.state(id) == gang.Running })
	if rec := w.core.gangs.Get(id).Record(); rec.Failures != 0 || rec.Members[0].Node == k.node.id {
		t.Errorf("failures %d, on %s again", rec.Failures, rec.Members[0].Node)
	}
}

// A keeper can connect before Nomad reports its allocation. The GPUs are still not free until Nomad reports that the
// allocation has ended.
func TestAdmittedLane_HoldsGPUsUntilAllocationEnds(t *testing.T) {
	w := readyWorld(t, 41, 1, 1)
	id := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(id).Members()[0]
	k := msg.Keeper{Lane: m.Lane, Allocation: "alloc"}
	w.send(msg.KeeperAdmit{Keeper: k, Address: "10.0.0.1"})
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.send(msg.KeeperClosed{Keeper: k, Reason: "cancelled"})
	w.send(msg.LanePurged{Lane: m.Lane})
	if free := w.core.engine.Cluster().Node(m.Node).Free().Count(); free != 0 {
		t.Errorf("%d GPUs are free before Nomad says that the allocation ended", free)
	}
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.x", Lane: m.Lane, Allocation: k.Allocation, Ended: true, Stopped: true}})
	if free := w.core.engine.Cluster().Node(m.Node).Free().Count(); free != 8 {
		t.Errorf("%d GPUs are free after the allocation ended, want 8", free)
	}
}

// Neither one tenant nor a few can fill the queue, so another can still submit.
func TestQueueSlots_OneTenantCannotTakeAll(t *testing.T) {
	w := readyWorld(t, 311, 2, 2)
	w.core.cfg.MaxQueue = 100
	fill := func(tenant string) (n int) {
		s := simSpec(8, 8)
		s.Tenant = tenant
		for {
			_, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{s}, Templates: map[string]msg.Template{s.Template: {Version: 1}}})
			if err != nil {
				if !errors.Is(err, gang.ErrOverloaded) {
					t.Fatal(err)
				}
				return n
			}
			n++
		}
	}
	if first, second, third := fill("a"), fill("b"), fill("c"); first != 90 || second < 5 || third < 1 {
		t.Errorf("three tenants that fill the queue got %d, %d and %d of 100 slots, want 90, at least 5 and at least 1", first, second, third)
	}
}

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

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// running submits a gang, waits until it runs, and returns it with its members'
// keepers.
func (w *world) running(perLeaf int, spec gang.Spec) (gang.ID, []*simKeeper) {
	w.t.Helper()
	id := w.submit(spec)
	w.until(perLeaf, "running", func() bool { return w.state(id) == gang.Running })
	var keepers []*simKeeper
	for _, m := range w.core.gangs.Get(id).Members() {
		keepers = append(keepers, w.keepers[m.Lane])
	}
	return id, keepers
}

// pass steps the core through time, while nobody else says anything.
func (w *world) pass(d time.Duration) {
	for range d / time.Second {
		w.now = w.now.Add(time.Second)
		w.tell(msg.Tick{})
	}
}

// A process in an uninterruptible call outlives any kill. Its gang does not
// wait for it, and nobody gets its GPUs.
func TestAGangGoesOnWithoutALaneThatDoesNotClose(t *testing.T) {
	w := ready(t, 30, 2, 2)
	id, keepers := w.running(2, simSpec(8, 8))
	k := keepers[0]
	delete(w.keepers, k.lane) // it hears the order, and says nothing more
	w.tell(msg.CancelRequest{ID: id, Reply: 900})
	w.pass(closeWithin - time.Second)
	if w.state(id) != gang.Stopping {
		t.Fatalf("before its time is over it is %s", w.state(id))
	}
	w.pass(2 * time.Second)
	if w.state(id) != gang.Cancelled {
		t.Fatalf("after %s it is %s", closeWithin, w.state(id))
	}
	l := w.core.lanes.Get(k.lane)
	if l == nil || l.State() != gang.LaneClosing || !l.Abandoned() {
		t.Fatalf("its lane is %+v", l)
	}
	w.boot(2) // gangd's end does not free them either
	w.keepers[k.lane] = k
	k.cut = true
	w.reconnect(k)
	w.until(2, "all is heard", func() bool { return w.core.step.Deciding() && len(w.mail) == 0 })
	w.pass(2 * closeWithin)
	node := w.core.engine.Cluster().Node(k.node.id)
	if node.Free() != 0 {
		t.Errorf("GPUs %v of it are free", node.Free().Indexes())
	}
	w.tell(msg.KeeperClosed{Keeper: k.id(), Reason: "cancelled"})
	w.tell(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Stopped: true}})
	if node.Free().Count() != 8 {
		t.Errorf("once it has ended, GPUs %v are free", node.Free().Indexes())
	}
}

func TestAManifestIsWrittenOnceTheStoreIsBack(t *testing.T) {
	down := errors.New("connection refused")
	for name, c := range map[string]struct {
		answer msg.Published
		for_   time.Duration
		want   gang.State
	}{
		"it is back":                     {msg.Published{Manifest: msg.Manifest{Attempt: 1, Fence: gang.Fence{Epoch: 1, Index: 1}, Artifact: &gang.Artifact{}}}, 0, gang.Succeeded},
		"it stays away":                  {msg.Published{Err: down}, publishWithin, gang.Failed},
		"another result is there by now": {msg.Published{Err: fmt.Errorf("write it: %w", msg.ErrPublished)}, 0, gang.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			w := ready(t, 31, 1, 1)
			id := w.submit(simSpec(8, 8))
			w.until(1, "finishing", func() bool { return w.state(id) == gang.Finishing })
			run := w.core.gangs.Get(id).Run()
			w.until(1, "no lane", func() bool {
				maps.DeleteFunc(w.calls, func(_ string, calls []msg.Action) bool { _, publish := calls[0].(msg.Publish); return publish })
				return w.core.lanes.Count() == 0
			})
			w.tell(msg.Published{Run: run, Err: down})
			w.pass(time.Second)
			if len(w.calls) != 1 {
				t.Fatalf("a second later there are the calls %v", w.calls)
			}
			c.answer.Run = run
			if c.for_ > 0 {
				w.tell(msg.Published{Run: run, Err: down})
				w.now = w.now.Add(c.for_)
			}
			w.tell(c.answer)
			if w.state(id) != c.want {
				t.Errorf("it is %s: %s", w.state(id), w.core.gangs.Get(id).Why())
			}
			if got := w.core.gangs.Get(id).Artifact() != nil; got != (c.want == gang.Succeeded) {
				t.Errorf("it is %s, and its record has an artifact: %t", w.state(id), got)
			}
		})
	}
}

// What an attempt made is not the next one's.
func TestAStoppedAttemptLeavesNoArtifact(t *testing.T) {
	w := ready(t, 32, 2, 2)
	id, keepers := w.running(2, simSpec(16, 8))
	w.tell(msg.KeeperResult{Keeper: keepers[0].id(), Run: keepers[0].run, Artifact: &gang.Artifact{Key: "artifacts/first", SHA256: "first"}})
	w.tell(msg.LaneJobRemoved{Lane: keepers[1].lane})
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Preempting || rec.Artifact != nil {
		t.Errorf("it is %s, and has the artifact %v", rec.State, rec.Artifact)
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if got := w.manifest[id]; got.Artifact.SHA256 != string(id) || got.Attempt != 2 {
		t.Errorf("published is %+v", got)
	}
}

func TestAKeeperThatReturnsToAClosedLaneIsRefused(t *testing.T) {
	w := ready(t, 33, 1, 1)
	id, keepers := w.running(1, simSpec(8, 8))
	w.tell(msg.CancelRequest{ID: id, Reply: 900})
	w.tell(msg.KeeperClosed{Keeper: keepers[0].id(), Reason: "cancelled"})
	if l := w.core.lanes.Get(keepers[0].lane); l == nil || l.State() != gang.LaneClosed {
		t.Fatalf("the lane is %+v", l)
	}
	out := w.core.Step(w.now, msg.KeeperAdmit{Keeper: keepers[0].id(), Address: "10.0.0.1", State: msg.KeeperIdle})
	if !slices.ContainsFunc(out.Actions, func(a msg.Action) bool { r, ok := a.(msg.RefuseLane); return ok && r.To == keepers[0].id() }) {
		t.Errorf("it is answered %v", out.Actions)
	}
}

// Nomad may have other work on a node. One gang finds out, the next ones are
// not sent there after it.
func TestANodeWithoutRoomIsLeftAlone(t *testing.T) {
	w := ready(t, 34, 2, 2)
	first := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(first).Members()[0]
	w.tell(msg.LaneBlocked{Lane: m.Lane, Reason: "memory exhausted"})
	w.pass(blockedAfter + time.Second)
	next := w.submit(simSpec(16, 8))
	if got := w.core.gangs.Get(first).Record(); got.Members[0].Node == m.Node {
		t.Errorf("it is placed on %s again", m.Node)
	}
	if w.state(next) != gang.Queued {
		t.Errorf("the next one is %s", w.state(next))
	}
	status := w.core.View().Nodes()[slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.id == m.Node })]
	if status.State != cluster.NodeFull || !strings.Contains(status.Why, "memory exhausted") {
		t.Errorf("the node is %q: %s", status.State, status.Why)
	}
	w.until(2, "the first one's success", func() bool { return w.state(first) == gang.Succeeded })
	w.now = w.now.Add(placementBackoff)
	w.until(2, "the next one's success", func() bool { return w.state(next) == gang.Succeeded })
}

// A node that takes no more lanes may make the engine stop the very gang whose lane was not
// opened there.
func TestAGangWhoseLaneIsNotOpenedIsStoppedOnce(t *testing.T) {
	w := ready(t, 49, 2, 2)
	w.withoutKeepers()
	spec := simSpec(16, 8)
	spec.Tier = "background"
	id := w.submit(spec)
	m := w.core.gangs.Get(id).Members()[0]
	next := w.submit(simSpec(8, 8)) // which may not stop it yet
	w.now = w.now.Add(time.Second)
	w.tell(msg.LaneOpened{Lane: m.Lane, Err: errors.New("500: No cluster leader")})
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Queued || !strings.Contains(rec.Why, "No cluster leader") {
		t.Errorf("it is %s: %s", rec.State, rec.Why)
	}
	w.until(2, "the other one's launch", func() bool { return w.state(next) == gang.Launching })
}

// Nomad under load is late to count the GPUs of a lane that has closed as free. Once it
// does, the node is not left alone any longer.
func TestANodeOnWhichNomadWasLateIsTriedAgain(t *testing.T) {
	for _, j := range []msg.LaneJob{{Allocation: "late"}, {Allocation: "late", Ended: true}} {
		w := ready(t, 48, 1, 1)
		w.withoutKeepers()
		id := w.submit(simSpec(8, 8))
		j.Lane = w.core.gangs.Get(id).Members()[0].Lane
		w.tell(msg.LaneBlocked{Lane: j.Lane, Reason: "devices exhausted"})
		w.pass(blockedAfter + time.Second)
		if w.size("health.Judge.exclusions") != 1 {
			t.Fatalf("%d nodes are left alone", w.size("health.Judge.exclusions"))
		}
		w.tell(msg.LaneJobChanged{Job: j})
		if w.size("health.Judge.exclusions") != 0 {
			t.Errorf("after %+v the node is still left alone", j)
		}
	}
}

func TestANodeThatNomadForgotIsForgotten(t *testing.T) {
	w := ready(t, 35, 2, 2)
	id, keepers := w.running(2, simSpec(8, 8))
	k := keepers[0]
	w.tell(msg.NodeRemoved{ID: k.node.id})
	if w.core.engine.Cluster().Node(k.node.id) == nil {
		t.Fatal("a node is forgotten while a lane is on it")
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded && w.core.lanes.Count() == 0 })
	if n := w.core.engine.Cluster().Node(k.node.id); n != nil || w.core.nodes.Removed(k.node.id) {
		t.Error("it is kept after the lane has closed")
	}
	w.tell(msg.SubmitRequest{Specs: []gang.Spec{simSpec(16, 8)}, Reply: 900})
	if err := w.answers[900].Err; err == nil {
		t.Error("a gang for two nodes is accepted by a cluster of one")
	}
	w.tell(msg.NodeChanged{Node: w.view(slices.Index(w.nodes, k.node), 2)})
	again := w.submit(simSpec(16, 8))
	w.until(2, "success on both", func() bool { return w.state(again) == gang.Succeeded })
}

// A submission is durable whole or not at all, though some of its gangs start
// in the step that accepts them.
func TestASubmissionIsOneBatch(t *testing.T) {
	w := ready(t, 36, 4, 2)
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

// The ID of a gang is never given again: its result lies under it for good. Not where many come
// at once, nor once it has left Consul, nor where the next leader's clock is behind.
func TestAnIDIsGivenOnce(t *testing.T) {
	w := keepsTwo(t, 47)
	seen := make(map[gang.ID]bool)
	for range 3 {
		for range 20 {
			in := msg.SubmitRequest{Reply: 900, Templates: map[string]msg.Template{"ddim": {Version: w.version}}, Specs: []gang.Spec{simSpec(8, 8), simSpec(8, 8)}}
			for _, g := range w.asked(in).Statuses {
				if seen[g.ID] {
					t.Fatalf("%s is given again", g.ID)
				}
				seen[g.ID] = true
				w.tell(msg.CancelRequest{ID: g.ID})
			}
		}
		w.until(2, "most have left Consul", func() bool { return len(w.core.gangs.All()) <= 2 })
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.step.Deciding() })
		w.now = w.now.Add(-time.Second)
	}
	if len(seen) != 120 {
		t.Errorf("%d gangs were accepted", len(seen))
	}
}

// As many gangs as may be, with the longest names, and params that are six times
// as long once they are stored.
func TestWhatASubmissionMayHold(t *testing.T) {
	label := strings.Repeat("l", gang.MaxLabelLen)
	accepted := 0
	refused := 0
	for pad := 0; pad < 900; pad += 20 { // the limit lies within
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
		w := ready(t, 43, 4, 2)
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
		t.Errorf("%d are accepted, %d refused", accepted, refused)
	}
	large := simSpec(8, 8)
	large.Params = fmt.Appendf(nil, `{"x":"%s"}`, strings.Repeat("<", 60<<10))
	var no *gang.RefusedError
	if err := errors.Join(large.Validate(), gangs.CheckSize([]gang.Spec{large})); !errors.As(err, &no) || no.Gang != "sim" || no.Field != "params" {
		t.Errorf("one gang that is too large alone: %v", err)
	}
}

func TestWhoDoesNotTakeTheOrderToRunIsNamed(t *testing.T) {
	w := ready(t, 37, 1, 1)
	id := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(id).Members()[0]
	w.tell(msg.KeeperAdmit{Keeper: msg.Keeper{Lane: m.Lane, Allocation: "alloc"}, Address: "10.0.0.1", State: msg.KeeperIdle})
	w.pass(21 * time.Second)
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "member 0", "client-0", "ready_timeout") {
		t.Errorf("why = %q", why)
	}
}

func TestASentenceIsCutBetweenLetters(t *testing.T) {
	for n := range 4 {
		got := step.Clip(strings.Repeat("x", n) + strings.Repeat("€", maxWhy))
		if !utf8.ValidString(got) || len(got) > maxWhy+len("…") || len(got) < maxWhy-len("€") {
			t.Errorf("%d bytes: %s", len(got), fmt.Sprintf("%q", got[len(got)-8:]))
		}
	}
}

// A lane that was given up is heard again, and its processes hang: its GPUs
// are free only once its node confirms that they are gone.
func TestALostLaneThatIsHeardAgainHoldsItsGPUs(t *testing.T) {
	w := ready(t, 38, 2, 2)
	id, keepers := w.running(2, simSpec(8, 8))
	k := keepers[0]
	k.hung = true
	w.tell(msg.CancelRequest{ID: id, Reply: 900})
	w.tell(msg.HostSilent{UUIDs: k.node.uuids})
	w.elapse(reconnectGrace)
	w.tell(msg.HostHeard{UUIDs: k.node.uuids})
	w.tell(msg.KeeperAdmit{Keeper: k.id(), Address: k.address, State: msg.KeeperBusy})
	w.pass(2 * (simLease + lanes.LeaseMargin))
	node := w.core.engine.Cluster().Node(k.node.id)
	if node.Free() != 0 {
		t.Errorf("GPUs %v are free", node.Free().Indexes())
	}
	l := w.core.lanes.Get(k.lane)
	if l.Abandoned() {
		t.Errorf("it is given up within its time: %s", l.Why())
	}
	notes := 0
	for range 2 * closeWithin / time.Second {
		w.now = w.now.Add(time.Second)
		for _, a := range w.core.Step(w.now, msg.Tick{}).Actions {
			if n, is := a.(msg.Note); is && slices.Contains(n.Args, any(l.ID())) {
				notes++
			}
		}
	}
	if notes != 1 || l.State() != gang.LaneLost || !l.Abandoned() {
		t.Errorf("the operator is told %d times; the lane is %s: %s", notes, l.State(), l.Why())
	}
	w.tell(msg.KeeperGone{Keeper: k.id()})
	w.pass(simLease + lanes.LeaseMargin)
	if node.Free() != 0 {
		t.Errorf("after its stream broke, GPUs %v are free", node.Free().Indexes())
	}
	w.endKeeper(k, nil)
	w.hello(k.node)
	w.until(2, "its GPUs are free", func() bool { return node.Free().Count() == 8 })
}

// A running gang may lose records of its own; it is not run again without its
// parameters, and does not run for ever without lanes.
func TestARunningGangWhoseRecordsAreMissing(t *testing.T) {
	w := ready(t, 39, 2, 2)
	w.runSteps = 100 // it must outlast the failover
	id, keepers := w.running(2, simSpec(16, 8))
	delete(w.kv, gang.SpecKey(id))
	w.faults = true
	w.restart(2)
	w.until(2, "all is heard", func() bool { return w.core.step.Deciding() && len(w.mail) == 0 })
	w.tell(msg.LaneJobRemoved{Lane: keepers[0].lane})
	w.until(2, "failed", func() bool { return w.state(id) == gang.Failed })
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "specification") {
		t.Errorf("why = %q", why)
	}

	id, keepers = w.running(2, simSpec(16, 8))
	for _, k := range keepers {
		delete(w.kv, gang.LaneKey(k.node.id, k.lane))
	}
	w.restart(2)
	w.until(2, "success in another attempt", func() bool { return w.state(id) == gang.Succeeded && w.core.gangs.Get(id).Attempt() == 2 })
}

// Nomad preempts by priorities of its own: the gang rests, goes elsewhere, and
// has not failed.
func TestAGangThatNomadPreemptsGoesElsewhere(t *testing.T) {
	w := ready(t, 40, 2, 2)
	id, keepers := w.running(2, simSpec(8, 8))
	k := keepers[0]
	w.tell(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted by allocation 1234"}})
	w.until(2, "queued", func() bool { return w.state(id) == gang.Queued })
	s := w.statusOf(w.core.gangs.Get(id), false)
	if s.Code != gang.CodeBackoff || !strings.Contains(s.Why, "preempted by allocation 1234") {
		t.Errorf("it waits for %q, why = %q", s.Code, s.Why)
	}
	w.until(2, "running again", func() bool { return w.state(id) == gang.Running })
	if rec := w.core.gangs.Get(id).Record(); rec.Failures != 0 || rec.Members[0].Node == k.node.id {
		t.Errorf("failures %d, on %s again", rec.Failures, rec.Members[0].Node)
	}
}

// A keeper may be heard before Nomad tells of its allocation: that is one all
// the same, which Nomad has to end before its GPUs are free there.
func TestAnAdmittedLanesGPUsWaitForNomadThoughItSaidNothingYet(t *testing.T) {
	w := ready(t, 41, 1, 1)
	id := w.submit(simSpec(8, 8))
	m := w.core.gangs.Get(id).Members()[0]
	k := msg.Keeper{Lane: m.Lane, Allocation: "alloc"}
	w.tell(msg.KeeperAdmit{Keeper: k, Address: "10.0.0.1"})
	w.tell(msg.CancelRequest{ID: id, Reply: 900})
	w.tell(msg.KeeperClosed{Keeper: k, Reason: "cancelled"})
	w.tell(msg.LanePurged{Lane: m.Lane})
	if free := w.core.engine.Cluster().Node(m.Node).Free().Count(); free != 0 {
		t.Errorf("%d GPUs are free before Nomad says that the allocation ended", free)
	}
	w.tell(msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.x", Lane: m.Lane, Allocation: k.Allocation, Ended: true, Stopped: true}})
	if free := w.core.engine.Cluster().Node(m.Node).Free().Count(); free != 8 {
		t.Errorf("%d GPUs are free after that", free)
	}
}

// One tenant cannot fill the queue, nor can several: another one finds room.
func TestOneTenantLeavesRoomInTheQueue(t *testing.T) {
	w := ready(t, 311, 2, 2)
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
		t.Errorf("three tenants that submit without end have %d, %d and %d places of 100", first, second, third)
	}
}

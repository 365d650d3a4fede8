package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// parkWorld is a world whose tests simulate the parking reports of its keepers.
type parkWorld struct {
	*world
	l *lane // the first lane
}

func modelSpec(model string) gang.Spec {
	spec := simSpec(8, 8)
	spec.Model = model
	if name, version := gang.SplitModel(model); version != "" {
		spec.Pins = gang.Pins{{Kind: gang.PinModel, Name: name, Digest: fullDigest(model), Bytes: 1 << 30}}
	}
	return spec
}

func fullDigest(model string) string { return strings.Repeat(model[len(model)-1:], 64) }

const version1, version2, version3 = "v@111111111111", "v@222222222222", "v@333333333333"

// newParkWorld has an idle lane on each node that has run the gang, and has parked these models.
func newParkWorld(t *testing.T, first gang.Spec, parked ...string) parkWorld {
	w := parkWorld{world: modelWorld(t, first.GPUs/8)}
	w.cache(version1, version2)
	w.await(w.submit(first), gang.Succeeded)
	for _, l := range w.core.lanes.all() {
		w.finishSwitch(l, first.Model, parked...)
	}
	w.l, w.actions = w.core.lanes.all()[0], nil
	return w
}

func (w parkWorld) cache(models ...string) {
	report := weights.Report{CapacityBytes: 1 << 40}
	for _, m := range models {
		report.Copies = append(report.Copies, weights.Copy{Digest: fullDigest(m), State: weights.Ready})
	}
	for _, n := range w.nodes {
		w.tell(CacheReported{UUIDs: n.uuids, Report: report})
	}
}

func (w parkWorld) report(l *lane, model string, parked ...string) {
	in := KeeperParking{Keeper: l.keeper(), Model: model, Parking: gang.Parking{Slots: len(parked)}}
	for _, m := range parked {
		in.Parking.Models = append(in.Parking.Models, gang.ParkedModel{Model: m})
	}
	w.tell(in)
}

func (w parkWorld) finishSwitch(l *lane, model string, parked ...string) {
	w.report(l, model, parked...)
	w.tell(KeeperModelReady{Keeper: l.keeper(), Model: model})
}

func (w parkWorld) launch(spec gang.Spec) *entry {
	id := w.submit(spec)
	w.await(id, gang.Launching)
	return w.core.gangs.get(id)
}

func (w *parkWorld) newLeader() {
	w.failOver()
	w.l = w.core.lanes.get(w.l.rec.ID)
	w.until(2, "the keeper reconnects", w.l.connected)
}

func (w parkWorld) cancel(g *entry) { w.tell(CancelRequest{ID: g.rec.ID, Reply: len(w.answers) + 1}) }

// taken removes the actions of one type from the world's list, and returns them.
func taken[A Action](w parkWorld) (out []A) {
	w.actions = slices.DeleteFunc(w.actions, func(a Action) bool {
		if a, is := a.(A); is {
			out = append(out, a)
			return true
		}
		return false
	})
	return out
}

// lastParked is the engine's newest Parked event.
func (w parkWorld) lastParked() (last scheduler.Parked) {
	for _, ev := range w.events {
		all, together := ev.(scheduler.Together)
		if !together {
			all = scheduler.Together{ev}
		}
		for _, ev := range all {
			if p, is := ev.(scheduler.Parked); is {
				last = p
			}
		}
	}
	return last
}

func (w parkWorld) expectSwitch(g *entry) {
	w.t.Helper()
	orders := taken[SwitchModel](w)
	if len(orders) != len(g.lanes) || orders[0].Run.Run != g.run() || orders[0].Run.Model != g.spec.Model || len(taken[OpenLane](w)) > 0 {
		w.t.Fatalf("switch orders: %+v\n%s", orders, w.tail())
	}
}

func (w parkWorld) expectStarted(want bool) {
	w.t.Helper()
	if runs := taken[StartRun](w); (len(runs) > 0) != want {
		w.t.Fatalf("run orders: %+v\n%s", runs, w.tail())
	}
}

// expectFreshLane checks that an attempt failed for free, and that the gang then succeeds in a new lane.
func (w parkWorld) expectFreshLane(g *entry, kind failure.Kind) {
	w.t.Helper()
	w.await(g.rec.ID, gang.Succeeded)
	if a := g.rec.Attempts; len(a) != 2 || a[0].Failure != string(kind) || g.rec.Failures != 0 || len(g.rec.Avoidance) > 0 || g.rec.Members[0].Lane == w.l.rec.ID {
		w.t.Errorf("record: %+v", g.rec)
	}
}

func TestSwitch_WaitsForItsOwnModel(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec(version2))
	w.expectSwitch(g)
	key := gang.LaneKey(w.l.rec.Node, w.l.rec.ID)
	if rec, _ := gang.DecodeLane(key, w.kv[key]); rec.Model != version2 || rec.Pins != fullDigest(version2) || !rec.Switched {
		t.Errorf("stored lane: %+v", rec)
	}
	w.tell(KeeperReady{w.l.keeper()})
	w.finishSwitch(w.l, version1, version2) // these crossed the order
	w.expectStarted(false)
	w.finishSwitch(w.l, version2, version1)
	w.expectStarted(true)
	w.await(g.rec.ID, gang.Succeeded)
	if got := w.lastParked().Models; !slices.Equal(got, []string{w.l.rec.LaneKeyOf(version1)}) {
		t.Errorf("the engine has %q parked", got)
	}
	if starts := taken[StartMeasured](w); starts[0].Warm {
		t.Error("the start counts as warm")
	}
}

func TestSwitch_OnlyIfNothingElseDiffers(t *testing.T) {
	for name, edit := range map[string]func(parkWorld, *gang.Spec){
		"image": func(_ parkWorld, s *gang.Spec) {
			s.Pins = gang.Pins{{Kind: gang.PinImage, Digest: fullDigest(version2)}}
		},
		"private":          func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseTenant },
		"single use":       func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseNever },
		"width":            func(_ parkWorld, s *gang.Spec) { s.GPUs, s.GPUsPerNode = 4, 4 },
		"template version": func(w parkWorld, _ *gang.Spec) { w.version++ },
		"user":             func(w parkWorld, _ *gang.Spec) { w.l.rec.RunAs = "1:1" },
		"no report":        func(w parkWorld, _ *gang.Spec) { w.l.parking.report = nil },
	} {
		w, spec := newParkWorld(t, modelSpec("a"), "b"), modelSpec("b")
		edit(w, &spec)
		if g := w.launch(spec); g.lanes[0] == w.l {
			t.Errorf("%s: the lane was switched", name)
		}
	}
}

func TestSwitch_PrivateLane(t *testing.T) {
	first, next := modelSpec("a"), modelSpec("b")
	first.Reuse, next.Reuse = gang.ReuseTenant, gang.ReuseTenant
	w := newParkWorld(t, first, "b")
	if got := w.lastParked().Models; !slices.Equal(got, []string{next.LaneKey()}) {
		t.Errorf("the engine has %q parked", got)
	}
	g := w.launch(next)
	w.expectSwitch(g)
	w.cancel(g)
	first.Tenant = "a"
	if w.launch(first).lanes[0] == w.l {
		t.Error("another tenant got the lane")
	}
}

func TestSwitch_SendsTheRanking(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	d := scheduler.Start{Rankings: [][]string{nil, {w.l.rec.LaneKeyOf("c"), gang.LoadKey("x", "other"), w.l.rec.LaneKeyOf("a")}}}
	if got := w.l.ranking(d, 1); !slices.Equal(got, []string{"c", "a"}) {
		t.Errorf("ranking %q", got)
	}
}

func TestSwitch_Warmup(t *testing.T) {
	w, spec := newParkWorld(t, modelSpec("a")), modelSpec("b")
	g := w.launch(spec.WarmupSpec())
	w.expectSwitch(g)
	w.finishSwitch(w.l, "b", "a")
	w.await(g.rec.ID, gang.Succeeded)
	w.expectStarted(false)
}

func TestSwitch_OutlivesItsGang(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	g := w.launch(modelSpec("b"))
	w.expectSwitch(g)
	if w.cancel(g); g.rec.State != gang.Cancelled || w.l.rec.State != gang.LaneIdle {
		t.Fatalf("the gang is %s, and its lane %s", g.rec.State, w.l.rec.State)
	}
	next := w.launch(modelSpec("b"))
	w.expectSwitch(next)
	w.expectStarted(false)
	w.finishSwitch(w.l, "b", "a")
	w.await(next.rec.ID, gang.Succeeded)
}

func TestSwitch_IgnoresReadyOfAnEarlierSwitchToTheSameModel(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	w.cancel(w.launch(modelSpec("b")))
	w.cancel(w.launch(modelSpec("c")))
	w.launch(modelSpec("b"))
	w.finishSwitch(w.l, "b", "a")
	w.report(w.l, "c", "a", "b")
	w.expectStarted(false)
	w.finishSwitch(w.l, "b", "a")
	w.expectStarted(true)
}

func TestSwitch_HungLaneWithoutGangCloses(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	w.cancel(w.launch(modelSpec("b")))
	w.pass(w.core.cfg.ReadyTimeout + time.Second)
	if w.l.rec.State == gang.LaneIdle {
		t.Error("the lane is still open")
	}
}

func TestSwitch_PreemptionKeepsTheLanes(t *testing.T) {
	long, draft := modelSpec("a"), modelSpec("b")
	long.GPUs, long.Tier, draft.GPUs, draft.Tier = 16, "background", 16, "interactive"
	w := newParkWorld(t, long, "b")
	w.runSteps = 1000
	victim, _ := w.running(2, long)
	for _, next := range [][2]string{{"b", "a"}, {"a", "b"}} {
		id := victim
		if next[0] == "b" {
			id = w.submit(draft)
		}
		w.await(id, gang.Launching)
		g := w.core.gangs.get(id)
		w.expectSwitch(g)
		w.runSteps = simSteps
		for _, l := range g.lanes {
			w.finishSwitch(l, next[0], next[1])
		}
		w.await(id, gang.Succeeded)
	}
}

func TestSwitch_IsRepeatedAfterFailover(t *testing.T) {
	for _, state := range []KeeperState{KeeperIdle, KeeperLoading} {
		w := newParkWorld(t, modelSpec("a"), "b")
		id := w.launch(modelSpec("b")).rec.ID
		w.actions, w.keepers[w.l.rec.ID].state = nil, state
		w.newLeader()
		w.finishSwitch(w.l, "a", "b")
		w.expectSwitch(w.core.gangs.get(id))
		w.expectStarted(false)
		w.keepers[w.l.rec.ID].state = KeeperIdle
		w.finishSwitch(w.l, "b", "a")
		w.await(id, gang.Succeeded)
	}
}

func TestSwitch_RecordFollowsKeeperAfterFailover(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1))
	w.cancel(w.launch(modelSpec(version2)))
	w.newLeader()
	w.finishSwitch(w.l, version1, "b") // the order was lost
	if w.l.rec.Model != version1 || w.l.rec.Pins != fullDigest(version1) || w.l.switching() || len(w.lastParked().Models) != 1 {
		t.Errorf("lane %+v, engine %+v", w.l.rec, w.lastParked())
	}
}

func TestSwitchFailed_RestoresTheLane(t *testing.T) {
	for class, want := range map[string]struct {
		kind    failure.Kind
		retries int
	}{ClassBadModel: {failure.NotReady, 1}, "load": {failure.NotReady, 1}, weights.ErrorClass: {failure.WeightsUnusable, 0}} {
		w := newParkWorld(t, modelSpec(version1))
		g := w.launch(modelSpec(version2))
		g.rec.Held = true // so that its next attempt does not take the lane
		w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: class})
		if got := g.rec.Attempts[0].Failure; got != string(want.kind) || g.rec.Failures != want.retries {
			t.Errorf("%s: failure %q, %d retries", class, got, g.rec.Failures)
		}
		if r := w.l.rec; r.State != gang.LaneIdle || r.Model != version1 || r.Pins != fullDigest(version1) {
			t.Errorf("%s: lane %+v", class, r)
		}
		if state, _ := w.core.caches.Tree().State(w.now, w.l.rec.Node, fullDigest(version2)); (state == weights.Ready) == (class == weights.ErrorClass) {
			t.Errorf("%s: the copy is %s", class, state)
		}
	}
}

func TestSwitchFailed_RepeatedBadModelFailsTheGang(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	g := w.launch(modelSpec("typo"))
	for range 2 {
		w.await(g.rec.ID, gang.Launching)
		w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: ClassBadModel})
		w.finishSwitch(w.l, "a")
	}
	if g.rec.State != gang.Failed || g.failure != failure.TemplateBroken || w.l.rec.State != gang.LaneIdle {
		t.Errorf("the gang is %s (%s), and the lane %s", g.rec.State, g.failure, w.l.rec.State)
	}
}

func TestSwitchFailed_FallsBackToANewLane(t *testing.T) {
	for name, fault := range map[string]func(parkWorld, *entry){
		"load": func(w parkWorld, g *entry) {
			w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: "load", Closing: true})
		},
		"wake": func(w parkWorld, g *entry) {
			w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: "wake", Closing: true})
		},
		"crash": func(w parkWorld, _ *entry) { w.endKeeper(w.keepers[w.l.rec.ID], KeeperClosed{Keeper: w.l.keeper()}) },
		"hang":  func(w parkWorld, _ *entry) { w.pass(w.core.cfg.ReadyTimeout + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newParkWorld(t, modelSpec("a"), "b")
			g := w.launch(modelSpec("b"))
			fault(w, g)
			w.expectFreshLane(g, failure.SwitchFailed)
			if m := taken[SwitchMeasured](w); len(m) != 1 || !m[0].Failed || m[0].Source != SourceParked {
				t.Errorf("measured %+v", m)
			}
		})
	}
}

func TestSwitchFailed_OfAnEarlierGangIsIgnored(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	first := w.launch(modelSpec("typo"))
	w.cancel(first)
	g := w.launch(modelSpec("b"))
	w.report(w.l, "typo", "a")
	w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: first.run(), Class: ClassBadModel})
	w.finishSwitch(w.l, "a")
	w.finishSwitch(w.l, "b", "a")
	if w.await(g.rec.ID, gang.Succeeded); g.rec.Attempt != 1 {
		t.Errorf("%d attempts", g.rec.Attempt)
	}
}

func TestParkingOOM_IsFreeOnce(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"), "b")
	w.runSteps = 1000
	id, _ := w.running(2, modelSpec("a"))
	g := w.core.gangs.get(id)
	for retries, want := range []failure.Kind{failure.ParkingOOM, failure.RunnerFailed} {
		w.await(id, gang.Running)
		l := g.lanes[0]
		if w.report(l, "a", "b"); (l == w.l) != (retries == 0) || w.lastParked().NoPreload != (retries == 1) {
			t.Errorf("attempt %d: lane %s, engine %+v", g.rec.Attempt, l.rec.ID, w.lastParked())
		}
		if w.tell(KeeperRankExit{Keeper: l.keeper(), Run: g.run(), OOMKilled: true}); g.failure != want || g.rec.Failures != retries {
			t.Errorf("failure %q, %d retries; want %q", g.failure, g.rec.Failures, want)
		}
	}
}

func TestParkBudget_IsThatOfTheLanesTemplateVersion(t *testing.T) {
	for name, c := range map[string]struct {
		reuse    gang.Reuse
		failOver bool
		changed  bool
		want     int64
	}{"shared": {want: 5}, "failover": {failOver: true, want: 5}, "single use": {reuse: gang.ReuseNever}, "template changed": {changed: true}} {
		w, spec := parkWorld{world: modelWorld(t, 1)}, modelSpec("a")
		spec.Reuse, w.parkBytes = c.reuse, 5
		if c.changed {
			w.submit(modelSpec("busy"))
		}
		id := w.submit(spec)
		if c.changed {
			w.version, w.parkBytes = w.version+1, 0
			w.tell(TemplateSeen{"ddim", w.version})
		}
		if c.failOver {
			w.failOver()
		}
		w.await(id, gang.Succeeded)
		admitted := slices.DeleteFunc(taken[AdmitLane](w), func(a AdmitLane) bool { return a.OpenedFor == nil || a.OpenedFor.Run.Gang != id })
		if run := admitted[0].OpenedFor; run.ParkBytes != c.want || run.Model != "a" {
			t.Errorf("%s: opened for %+v", name, run)
		}
	}
}

func TestEstimator_LearnsFromSwitches(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"), "b")
	for _, ready := range []KeeperModelReady{{Model: "b", Wake: 3 * time.Second}, {Model: "c", Load: 40 * time.Second}} {
		g := w.launch(modelSpec(ready.Model))
		ready.Keeper = w.l.keeper()
		w.report(w.l, ready.Model)
		w.tell(ready)
		w.await(g.rec.ID, gang.Succeeded)
	}
	want := []SwitchMeasured{{Source: SourceParked, Took: 3 * time.Second}, {Source: SourceDisk, Took: 40 * time.Second}}
	if got := taken[SwitchMeasured](w); !slices.Equal(got, want) {
		t.Errorf("measured %+v", got)
	}
	w.failOver()
	b, c, e := gang.LoadKey("b", "ddim"), gang.LoadKey("c", "ddim"), w.core.engine
	if e.Load(b) != 0 || e.Load(c) != 40*time.Second || e.Wake(b) != 3*time.Second {
		t.Errorf("b loads in %s and wakes in %s; c loads in %s", e.Load(b), e.Wake(b), e.Load(c))
	}
	w.models = []scheduler.Model{{Name: "b", Wake: time.Second}}
	if w.failOver(); w.core.engine.Wake(b) != time.Second {
		t.Errorf("the configured wake time became %s", w.core.engine.Wake(b))
	}
}

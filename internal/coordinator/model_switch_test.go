package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// parkWorld is a world whose tests simulate the parking reports of its keepers.
type parkWorld struct {
	*world
	lane *lanes.Lane // the world's first lane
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

// newParkWorld returns a world in which each node has an idle lane. The lanes have run the gang first, and have
// parked the given models.
func newParkWorld(t *testing.T, first gang.Spec, parked ...string) parkWorld {
	w := parkWorld{world: modelWorld(t, first.GPUs/8)}
	w.reportCached(version1, version2)
	w.await(w.submit(first), gang.Succeeded)
	for _, l := range w.core.lanes.All() {
		w.finishSwitch(l, first.Model, parked...)
	}
	w.lane = w.core.lanes.All()[0]
	w.actions = nil
	return w
}

func (w parkWorld) reportCached(models ...string) {
	report := weights.Report{CapacityBytes: 1 << 40}
	for _, m := range models {
		report.Copies = append(report.Copies, weights.Copy{Digest: fullDigest(m), State: weights.Ready})
	}
	for _, n := range w.nodes {
		w.send(msg.CacheReported{UUIDs: n.uuids, Report: report})
	}
}

func (w parkWorld) reportParking(l *lanes.Lane, model string, parked ...string) {
	in := msg.KeeperParking{Keeper: l.Keeper(), Model: model, Parking: gang.Parking{Slots: len(parked)}}
	for _, m := range parked {
		in.Parking.Models = append(in.Parking.Models, gang.ParkedModel{Model: m})
	}
	w.send(in)
}

func (w parkWorld) finishSwitch(l *lanes.Lane, model string, parked ...string) {
	w.reportParking(l, model, parked...)
	w.send(msg.KeeperModelReady{Keeper: l.Keeper(), Model: model})
}

func (w parkWorld) launch(spec gang.Spec) *gangs.Gang {
	id := w.submit(spec)
	w.await(id, gang.Launching)
	return w.core.gangs.Get(id)
}

func (w *parkWorld) newLeader() {
	w.failOver()
	w.lane = w.core.lanes.Get(w.lane.ID())
	w.until(2, "the keeper reconnects", w.lane.Connected)
}

func (w parkWorld) cancel(g *gangs.Gang) {
	w.send(msg.CancelRequest{ID: g.ID(), Reply: len(w.answers) + 1})
}

// takeActions removes the actions of one type from the world's list, and returns them.
func takeActions[A msg.Action](w parkWorld) (out []A) {
	w.actions = slices.DeleteFunc(w.actions, func(a msg.Action) bool {
		if a, is := a.(A); is {
			out = append(out, a)
			return true
		}
		return false
	})
	return out
}

// lastParked returns the engine's newest Parked event.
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

func (w parkWorld) wantSwitch(g *gangs.Gang) {
	w.t.Helper()
	orders := takeActions[msg.SwitchModel](w)
	if len(orders) != len(g.Lanes()) || orders[0].Run.Run != g.Run() || orders[0].Run.Model != g.Spec().Model || len(takeActions[msg.OpenLane](w)) > 0 {
		w.t.Fatalf("switch orders: %+v\n%s", orders, w.traceTail())
	}
}

func (w parkWorld) wantStarted(want bool) {
	w.t.Helper()
	if runs := takeActions[msg.StartRun](w); (len(runs) > 0) != want {
		w.t.Fatalf("run orders: %+v\n%s", runs, w.traceTail())
	}
}

// wantFreshLane checks that an attempt failed without spending a retry, and that the gang then succeeds in a new lane.
func (w parkWorld) wantFreshLane(g *gangs.Gang, kind failure.Kind) {
	w.t.Helper()
	w.await(g.ID(), gang.Succeeded)
	if a := g.Attempts(); len(a) != 2 || a[0].Failure != string(kind) || g.Failures() != 0 || len(g.Record().Avoidance) > 0 || g.Members()[0].Lane == w.lane.ID() {
		w.t.Errorf("record: %+v", g.Record())
	}
}

func TestSwitch_WaitsForItsOwnModel(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec(version2))
	w.wantSwitch(g)
	key := gang.LaneKey(w.lane.Node(), w.lane.ID())
	if rec, _ := gang.DecodeLane(key, w.kv[key]); rec.Model != version2 || rec.Pins != fullDigest(version2) || !rec.Switched {
		t.Errorf("stored lane: %+v", rec)
	}
	w.send(msg.KeeperReady{Keeper: w.lane.Keeper()})
	w.finishSwitch(w.lane, version1, version2) // these reports were sent before the order arrived
	w.wantStarted(false)
	w.finishSwitch(w.lane, version2, version1)
	w.wantStarted(true)
	w.await(g.ID(), gang.Succeeded)
	if got := w.lastParked().Models; !slices.Equal(got, []string{w.lane.LaneKeyOf(version1)}) {
		t.Errorf("the engine has %q parked", got)
	}
	if starts := takeActions[msg.StartMeasured](w); starts[0].Warm {
		t.Error("the start counts as warm")
	}
}

func TestSwitch_OnlyIfNothingElseDiffers(t *testing.T) {
	for name, edit := range map[string]func(parkWorld, *gang.Spec){
		"image": func(_ parkWorld, s *gang.Spec) {
			s.Pins = gang.Pins{{Kind: gang.PinImage, Digest: fullDigest(version2)}}
		},
		"private":    func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseTenant },
		"single use": func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseNever },
		"width": func(_ parkWorld, s *gang.Spec) {
			s.GPUs = 4
			s.GPUsPerNode = 4
		},
		"template version": func(w parkWorld, _ *gang.Spec) { w.version++ },
		"user": func(w parkWorld, _ *gang.Spec) {
			rec := w.lane.Record()
			rec.RunAs = "1:1"
			w.kv[gang.LaneKey(rec.Node, rec.ID)] = gang.Encode(&rec)
			w.newLeader()
			w.finishSwitch(w.lane, "a", "b")
		},
		"no report": func(w parkWorld, _ *gang.Spec) {
			parked := w.lastParked()
			w.newLeader()
			w.must(w.core.engine.Send(parked)) // only the engine expects a switch
		},
	} {
		w := newParkWorld(t, modelSpec("a"), "b")
		spec := modelSpec("b")
		edit(w, &spec)
		if g := w.launch(spec); g.Lanes()[0].ID() == w.lane.ID() {
			t.Errorf("%s: the lane was switched", name)
		}
	}
}

func TestSwitch_PrivateLane(t *testing.T) {
	first, next := modelSpec("a"), modelSpec("b")
	first.Reuse = gang.ReuseTenant
	next.Reuse = gang.ReuseTenant
	w := newParkWorld(t, first, "b")
	if got := w.lastParked().Models; !slices.Equal(got, []string{next.LaneKey()}) {
		t.Errorf("the engine has %q parked", got)
	}
	g := w.launch(next)
	w.wantSwitch(g)
	w.cancel(g)
	first.Tenant = "a"
	if w.launch(first).Lanes()[0] == w.lane {
		t.Error("another tenant got the lane")
	}
}

func TestSwitch_SendsTheRanking(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	d := scheduler.Start{Rankings: [][]string{nil, {w.lane.LaneKeyOf("c"), gang.LoadKey("x", "other"), w.lane.LaneKeyOf("a")}}}
	if got := w.lane.ModelRanking(d, 1); !slices.Equal(got, []string{"c", "a"}) {
		t.Errorf("ranking %q", got)
	}
}

func TestSwitch_Warmup(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	spec := modelSpec("b")
	g := w.launch(spec.WarmupSpec())
	w.wantSwitch(g)
	w.finishSwitch(w.lane, "b", "a")
	w.await(g.ID(), gang.Succeeded)
	w.wantStarted(false)
}

func TestSwitch_OutlivesItsGang(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	g := w.launch(modelSpec("b"))
	w.wantSwitch(g)
	w.cancel(g)
	if g.State() != gang.Cancelled || w.lane.State() != gang.LaneIdle {
		t.Fatalf("the gang is %s, and its lane %s", g.State(), w.lane.State())
	}
	next := w.launch(modelSpec("b"))
	w.wantSwitch(next)
	w.wantStarted(false)
	w.finishSwitch(w.lane, "b", "a")
	w.await(next.ID(), gang.Succeeded)
}

func TestSwitch_IgnoresReadyOfAnEarlierSwitchToTheSameModel(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	w.cancel(w.launch(modelSpec("b")))
	w.cancel(w.launch(modelSpec("c")))
	w.launch(modelSpec("b"))
	w.finishSwitch(w.lane, "b", "a")
	w.reportParking(w.lane, "c", "a", "b")
	w.wantStarted(false)
	w.finishSwitch(w.lane, "b", "a")
	w.wantStarted(true)
}

func TestSwitch_HungLaneWithoutGangCloses(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	w.cancel(w.launch(modelSpec("b")))
	w.tickFor(w.core.cfg.ReadyTimeout + time.Second)
	if w.lane.State() == gang.LaneIdle {
		t.Error("the lane is still open")
	}
}

func TestSwitch_PreemptionKeepsTheLanes(t *testing.T) {
	long, draft := modelSpec("a"), modelSpec("b")
	long.GPUs = 16
	long.Tier = "background"
	draft.GPUs = 16
	draft.Tier = "interactive"
	w := newParkWorld(t, long, "b")
	w.runSteps = 1000
	victim, _ := w.startGang(2, long)
	for _, next := range [][2]string{{"b", "a"}, {"a", "b"}} {
		id := victim
		if next[0] == "b" {
			id = w.submit(draft)
		}
		w.await(id, gang.Launching)
		g := w.core.gangs.Get(id)
		w.wantSwitch(g)
		w.runSteps = simSteps
		for _, l := range g.Lanes() {
			w.finishSwitch(l, next[0], next[1])
		}
		w.await(id, gang.Succeeded)
	}
}

func TestSwitch_IsRepeatedAfterFailover(t *testing.T) {
	for _, state := range []msg.KeeperState{msg.KeeperIdle, msg.KeeperLoading} {
		w := newParkWorld(t, modelSpec("a"), "b")
		id := w.launch(modelSpec("b")).ID()
		w.actions = nil
		w.keepers[w.lane.ID()].state = state
		w.newLeader()
		w.finishSwitch(w.lane, "a", "b")
		w.wantSwitch(w.core.gangs.Get(id))
		w.wantStarted(false)
		w.keepers[w.lane.ID()].state = msg.KeeperIdle
		w.finishSwitch(w.lane, "b", "a")
		w.await(id, gang.Succeeded)
	}
}

func TestSwitch_RecordFollowsKeeperAfterFailover(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1))
	w.cancel(w.launch(modelSpec(version2)))
	w.newLeader()
	w.finishSwitch(w.lane, version1, "b") // the order was lost
	if w.lane.Model() != version1 || w.lane.Pins() != fullDigest(version1) || w.lane.SwitchingModel() || len(w.lastParked().Models) != 1 {
		t.Errorf("lane %+v, engine %+v", w.lane.Record(), w.lastParked())
	}
}

func TestSwitchFailed_RestoresTheLane(t *testing.T) {
	for class, want := range map[string]struct {
		kind    failure.Kind
		retries int
	}{msg.ClassBadModel: {failure.NotReady, 1}, "load": {failure.NotReady, 1}, weights.ErrorClass: {failure.WeightsUnusable, 0}} {
		w := newParkWorld(t, modelSpec(version1))
		g := w.launch(modelSpec(version2))
		w.core.queue.SetHeld(g, true, gang.ByTenant) // so that its next attempt does not take the lane
		w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: class})
		if got := g.Attempts()[0].Failure; got != string(want.kind) || g.Failures() != want.retries {
			t.Errorf("%s: failure %q, %d retries", class, got, g.Failures())
		}
		if r := w.lane.Record(); r.State != gang.LaneIdle || r.Model != version1 || r.Pins != fullDigest(version1) {
			t.Errorf("%s: lane %+v", class, r)
		}
		if state, _ := w.core.caches.Tree().State(w.now, w.lane.Node(), fullDigest(version2)); (state == weights.Ready) == (class == weights.ErrorClass) {
			t.Errorf("%s: the copy is %s", class, state)
		}
	}
}

func TestSwitchFailed_RepeatedBadModelFailsTheGang(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	g := w.launch(modelSpec("typo"))
	for range 2 {
		w.await(g.ID(), gang.Launching)
		w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: msg.ClassBadModel})
		w.finishSwitch(w.lane, "a")
	}
	if g.State() != gang.Failed || g.Failure() != failure.TemplateBroken || w.lane.State() != gang.LaneIdle {
		t.Errorf("the gang is %s (%s), and the lane %s", g.State(), g.Failure(), w.lane.State())
	}
}

func TestSwitchFailed_FallsBackToANewLane(t *testing.T) {
	for name, fault := range map[string]func(parkWorld, *gangs.Gang){
		"load": func(w parkWorld, g *gangs.Gang) {
			w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: "load", Closing: true})
		},
		"wake": func(w parkWorld, g *gangs.Gang) {
			w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: "wake", Closing: true})
		},
		"crash": func(w parkWorld, _ *gangs.Gang) {
			w.endKeeper(w.keepers[w.lane.ID()], msg.KeeperClosed{Keeper: w.lane.Keeper()})
		},
		"crash that the driver reports before Nomad": func(w parkWorld, _ *gangs.Gang) {
			delete(w.keepers, w.lane.ID())
			w.send(msg.KeeperGone{Keeper: w.lane.Keeper()})
			w.send(msg.DriverUp{UUIDs: w.lane.UUIDs(), LiveLanes: []gang.LaneID{}})
		},
		"hang": func(w parkWorld, _ *gangs.Gang) { w.tickFor(w.core.cfg.ReadyTimeout + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newParkWorld(t, modelSpec("a"), "b")
			g := w.launch(modelSpec("b"))
			fault(w, g)
			w.wantFreshLane(g, failure.SwitchFailed)
			if m := takeActions[msg.SwitchMeasured](w); len(m) != 1 || !m[0].Failed || m[0].Source != msg.SourceParked {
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
	w.reportParking(w.lane, "typo", "a")
	w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: first.Run(), Class: msg.ClassBadModel})
	w.finishSwitch(w.lane, "a")
	w.finishSwitch(w.lane, "b", "a")
	w.await(g.ID(), gang.Succeeded)
	if g.Attempt() != 1 {
		t.Errorf("%d attempts", g.Attempt())
	}
}

func TestParkingOOM_FirstSpendsNoRetry(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"), "b")
	w.runSteps = 1000
	id, _ := w.startGang(2, modelSpec("a"))
	g := w.core.gangs.Get(id)
	for retries, want := range []failure.Kind{failure.ParkingOOM, failure.RunnerFailed} {
		w.await(id, gang.Running)
		l := g.Lanes()[0]
		w.reportParking(l, "a", "b")
		if (l == w.lane) != (retries == 0) || w.lastParked().NoPreload != (retries == 1) {
			t.Errorf("attempt %d: lane %s, engine %+v", g.Attempt(), l.ID(), w.lastParked())
		}
		w.send(msg.KeeperRankExit{Keeper: l.Keeper(), Run: g.Run(), OOMKilled: true})
		if g.Failure() != want || g.Failures() != retries {
			t.Errorf("failure %q, %d retries; want %q", g.Failure(), g.Failures(), want)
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
		w := parkWorld{world: modelWorld(t, 1)}
		spec := modelSpec("a")
		spec.Reuse = c.reuse
		w.parkBytes = 5
		if c.changed {
			w.submit(modelSpec("busy"))
		}
		id := w.submit(spec)
		if c.changed {
			w.version++
			w.parkBytes = 0
			w.send(msg.TemplateSeen{Name: "ddim", Version: w.version})
		}
		if c.failOver {
			w.failOver()
		}
		w.await(id, gang.Succeeded)
		admitted := slices.DeleteFunc(takeActions[msg.AdmitLane](w), func(a msg.AdmitLane) bool { return a.OpenedFor == nil || a.OpenedFor.Run.Gang != id })
		if run := admitted[0].OpenedFor; run.ParkBytes != c.want || run.Model != "a" {
			t.Errorf("%s: opened for %+v", name, run)
		}
	}
}

func TestEstimator_LearnsFromSwitches(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"), "b")
	for _, ready := range []msg.KeeperModelReady{{Model: "b", Wake: 3 * time.Second}, {Model: "c", Load: 40 * time.Second}} {
		g := w.launch(modelSpec(ready.Model))
		ready.Keeper = w.lane.Keeper()
		w.reportParking(w.lane, ready.Model)
		w.send(ready)
		w.await(g.ID(), gang.Succeeded)
	}
	want := []msg.SwitchMeasured{{Source: msg.SourceParked, Took: 3 * time.Second}, {Source: msg.SourceDisk, Took: 40 * time.Second}}
	if got := takeActions[msg.SwitchMeasured](w); !slices.Equal(got, want) {
		t.Errorf("measured %+v", got)
	}
	w.failOver()
	b := gang.LoadKey("b", "ddim")
	c := gang.LoadKey("c", "ddim")
	e := w.core.engine
	if e.Load(b) != 0 || e.Load(c) != 40*time.Second || e.WakeTime(b) != 3*time.Second {
		t.Errorf("b loads in %s and wakes in %s; c loads in %s", e.Load(b), e.WakeTime(b), e.Load(c))
	}
	w.models = []scheduler.Model{{Name: "b", Wake: time.Second}}
	w.failOver()
	if w.core.engine.WakeTime(b) != time.Second {
		t.Errorf("the configured wake time became %s", w.core.engine.WakeTime(b))
	}
}

func TestSwitchFailed_DuringAFailoverSpendsNoRetry(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"), "b")
	id := w.launch(modelSpec("b")).ID()
	w.restart(2)
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Lane: w.lane.ID(), Allocation: w.lane.Allocation(), Ended: true, Failed: true}})
	w.send(msg.DriverUp{UUIDs: w.lane.UUIDs()}) // it has recorded no exit
	w.wantVerdict(id, failure.SwitchFailed, gang.PartyService, 0)
}

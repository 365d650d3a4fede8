package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// newGrowingWorld returns a world whose template has 72 of 128 GiB for models, and grows to half of a node.
func newGrowingWorld(t *testing.T, nodes, nodeGiB int) parkWorld {
	w := parkWorld{world: modelWorld(t, nodes)}
	w.templateNeed = gang.Need{MemoryMiB: 128 << 10}
	w.parkBytes = 72 << 30
	w.nodeMemoryPercent = 50
	w.setMemory(nodeGiB, 0)
	return w
}

// setMemory reports the memory of each node, and the part of it that other Nomad jobs use.
func (w parkWorld) setMemory(nodeGiB, foreignGiB int) {
	for i := range w.nodes {
		node := w.nodeView(i, 2)
		node.Properties = &feasibility.Node{ID: node.ID}
		node.Capacity = cluster.Resources{MemoryMiB: nodeGiB << 10}
		node.Foreign = cluster.Resources{MemoryMiB: foreignGiB << 10}
		w.send(msg.NodeChanged{Node: node})
	}
}

func (w parkWorld) trySubmitWithMemory(spec gang.Spec) msg.Answer {
	template := msg.Template{Version: w.version, Need: w.templateNeed, ParkBytes: w.parkBytes, NodeMemoryPercent: w.nodeMemoryPercent}
	template.Fill(&spec)
	reply := len(w.answers) + 1
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: reply})
	return w.answers[reply]
}

func (w parkWorld) submitWithMemory(spec gang.Spec) gang.ID {
	w.t.Helper()
	answer := w.trySubmitWithMemory(spec)
	w.must(answer.Err)
	return answer.Statuses[0].ID
}

// nextOpen waits until a lane is sent to Nomad.
func (w parkWorld) nextOpen() msg.OpenLane {
	w.t.Helper()
	var opens []msg.OpenLane
	w.until(2, "a lane is sent to Nomad", func() bool {
		opens = takeActions[msg.OpenLane](w)
		return len(opens) > 0
	})
	return opens[0]
}

func (w parkWorld) wantMemory(open msg.OpenLane, wantGiB int) {
	w.t.Helper()
	if got := w.templateNeed.MemoryMiB + open.ExtraMiB; got != wantGiB<<10 {
		w.t.Errorf("Nomad reserves %d MiB, want %d GiB", got, wantGiB)
	}
}

func TestParkBudget_FitsTheNode(t *testing.T) {
	halfOfTheGPUs := func(_ parkWorld, s *gang.Spec) { s.GPUs, s.GPUsPerNode = 4, 4 }
	for name, c := range map[string]struct {
		nodeGiB, foreignGiB  int
		change               func(parkWorld, *gang.Spec)
		failOver             bool
		wantGiB, wantParkGiB int
	}{
		"a whole node":           {nodeGiB: 1024, wantGiB: 512, wantParkGiB: 456},
		"a failover":             {nodeGiB: 1024, failOver: true, wantGiB: 512, wantParkGiB: 456},
		"other jobs":             {nodeGiB: 1024, foreignGiB: 512, wantGiB: 256, wantParkGiB: 200},
		"the template's size":    {nodeGiB: 128, wantGiB: 128, wantParkGiB: 72},
		"a small node":           {nodeGiB: 120, wantGiB: 108, wantParkGiB: 52},
		"room for the ranks":     {nodeGiB: 60, wantGiB: 56},
		"a part of a small node": {nodeGiB: 120, wantGiB: 56, change: halfOfTheGPUs},
		"a node of unknown RAM":  {wantGiB: 128, wantParkGiB: 72},
		"a part of a node":       {nodeGiB: 1024, wantGiB: 128, wantParkGiB: 72, change: halfOfTheGPUs},
		"a fixed size":           {nodeGiB: 1024, wantGiB: 128, wantParkGiB: 72, change: func(w parkWorld, _ *gang.Spec) { w.nodeMemoryPercent = 0 }},
		"no park_memory":         {nodeGiB: 1024, wantGiB: 128, change: func(w parkWorld, _ *gang.Spec) { w.parkBytes = 0 }},
		"a single use":           {nodeGiB: 1024, wantGiB: 128, change: func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseNever }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGrowingWorld(t, 1, c.nodeGiB)
			w.setMemory(c.nodeGiB, c.foreignGiB)
			spec := modelSpec("a")
			if c.change != nil {
				c.change(w, &spec)
			}
			id := w.submitWithMemory(spec)
			w.wantMemory(w.nextOpen(), c.wantGiB)
			if c.failOver {
				w.failOver()
			}
			w.await(id, gang.Succeeded)
			for _, open := range takeActions[msg.OpenLane](w) {
				w.wantMemory(open, c.wantGiB)
			}
			if got := takeActions[msg.AdmitLane](w)[0].OpenedFor.ParkBytes; got != int64(c.wantParkGiB)<<30 {
				t.Errorf("the keeper's budget is %d MiB, want %d GiB", got>>20, c.wantParkGiB)
			}
		})
	}
}

func TestParkBudget_NodeStatusShowsWhatNomadReserves(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	want := func(freeGiB, warmGiB int) {
		t.Helper()
		got := w.core.View().Nodes()[0].Resources
		if got.Free.MemoryMiB != freeGiB<<10 || got.Warm.MemoryMiB != warmGiB<<10 {
			t.Errorf("got %+v, want %d GiB free and %d GiB warm", got, freeGiB, warmGiB)
		}
	}
	id := w.submitWithMemory(modelSpec("a"))
	w.await(id, gang.Running)
	want(512, 0)
	w.await(id, gang.Succeeded)
	w.until(2, "the lane is idle", func() bool { return w.core.lanes.All()[0].Gang() == "" })
	want(1024, 512)

	lost := w.submitWithMemory(modelSpec("a"))
	w.await(lost, gang.Running)
	w.disconnect(w.keepersInOrder()...)
	w.await(lost, gang.Queued)
	want(1024, 0)
}

func TestParkBudget_WarmMemoryIsPartOfFreeMemory(t *testing.T) {
	w := newGrowingWorld(t, 1, 256)
	halfOfTheGPUs := func(model string) gang.Spec {
		spec := modelSpec(model)
		spec.GPUs, spec.GPUsPerNode = 4, 4
		return spec
	}
	first, second := w.submitWithMemory(halfOfTheGPUs("a")), w.submitWithMemory(halfOfTheGPUs("b"))
	w.await(first, gang.Succeeded)
	w.await(second, gang.Succeeded)
	w.until(2, "both lanes are idle", func() bool { return w.core.View().Nodes()[0].Resources.Warm.MemoryMiB == 256<<10 })

	large := halfOfTheGPUs("c") // replaces one lane, and needs some of the other's memory
	large.Overrides = &gang.Overrides{Resources: gang.Need{MemoryMiB: 200 << 10}}
	w.submitWithMemory(large)
	w.until(2, "the gang is placed", func() bool { return w.core.View().Nodes()[0].Free == 4 })
	if got := w.core.View().Nodes()[0].Resources; got.Free.MemoryMiB != 56<<10 || got.Warm.MemoryMiB != 56<<10 {
		t.Errorf("got %+v, want 56 GiB free, all of it warm", got)
	}
}

func TestParkBudget_RefusesNodesThatAreTooSmall(t *testing.T) {
	for percent, nodeGiB := range map[int]int{50: 48, 0: 120} {
		w := newGrowingWorld(t, 1, nodeGiB)
		w.nodeMemoryPercent = percent
		if w.trySubmitWithMemory(modelSpec("a")).Err == nil {
			t.Errorf("gangd_node_memory_percent = %d: a gang was accepted for a node of %d GiB", percent, nodeGiB)
		}
	}
}

func TestParkBudget_IsSetOnceThePreviousLaneHasLeft(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	first := modelSpec("a")
	first.Template = "other"
	w.await(w.submitWithMemory(first), gang.Succeeded)
	takeActions[msg.OpenLane](w)
	id := w.submitWithMemory(modelSpec("b"))
	w.await(id, gang.Launching)
	w.setMemory(1024, 600)
	w.wantMemory(w.nextOpen(), 212)
}

func TestParkBudget_ABlockedLaneIsRetriedWithoutGrowing(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	id := w.submitWithMemory(modelSpec("a"))
	block := func(open msg.OpenLane) {
		w.send(msg.LaneBlocked{Lane: open.Lane, Reason: "1 node exhausted (memory)"})
		w.tickFor(blockedLaneTimeout + time.Second)
	}
	block(w.nextOpen())
	w.wantVerdict(id, failure.LaneTooLarge, gang.PartyService, 0)
	blockedAt := w.now
	second := w.nextOpen()
	w.wantMemory(second, 128)
	if waited := w.now.Sub(blockedAt); waited >= placementBackoff/2 {
		t.Errorf("the retry took %s, so the node has backed off", waited)
	}
	block(second)
	if got := w.core.gangs.Get(id).Attempts()[1].Failure; got != string(failure.NodeFull) {
		t.Errorf("a lane of the template's size failed with %s, want %s", got, failure.NodeFull)
	}
}

// launchBeforeProbe starts a gang after its template has changed, and before the new version has been read.
func (w parkWorld) launchBeforeProbe() {
	w.setMemory(1024, 1000)
	id := w.submitWithMemory(modelSpec("a"))
	w.version++
	w.send(msg.TemplateSeen{Name: "ddim", Version: w.version})
	w.setMemory(1024, 0)
	if w.state(id) != gang.Launching {
		w.t.Fatalf("the gang is %s, want launching", w.state(id))
	}
}

func TestParkBudget_WaitsForTheProbe(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	w.launchBeforeProbe()
	w.wantMemory(w.nextOpen(), 512)
}

func TestParkBudget_DoesNotWaitForeverForTheProbe(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	w.templateErr = errors.New("timeout")
	w.launchBeforeProbe()
	w.wantMemory(w.nextOpen(), 128)
}

func TestParkBudget_ANewLeaderDoesNotGrowALaneThatNomadHas(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	w.templateErr = errors.New("timeout")
	w.launchBeforeProbe()
	w.wantMemory(w.nextOpen(), 128)
	w.templateErr = nil
	w.failOver()
	var admits []msg.AdmitLane
	w.until(2, "the keeper is admitted", func() bool {
		admits = takeActions[msg.AdmitLane](w)
		return len(admits) > 0
	})
	if got := admits[0].OpenedFor.ParkBytes; got != w.parkBytes {
		t.Errorf("the keeper's budget is %d GiB in a lane of 128 GiB", got>>30)
	}
}

func TestParkBudget_MembersThatShareANodeFitTogether(t *testing.T) {
	w := newGrowingWorld(t, 1, 200)
	spec := modelSpec("a")
	spec.GPUsPerNode = 4
	spec.MembersPerNode = 2
	w.await(w.submitWithMemory(spec), gang.Succeeded)
	opens := takeActions[msg.OpenLane](w)
	if len(opens) != 2 {
		t.Fatalf("%d lanes opened, want 2", len(opens))
	}
	for _, open := range opens {
		w.wantMemory(open, 56)
	}
}

func TestParkBudget_AGangKeepsItsSizeWhenTheTemplateGrows(t *testing.T) {
	w := newGrowingWorld(t, 1, 1024)
	w.setMemory(1024, 1000)
	spec := modelSpec("a")
	spec.GPUs, spec.GPUsPerNode = 4, 4
	w.submitWithMemory(spec)
	w.templateNeed.MemoryMiB = 256 << 10
	w.parkBytes = 200 << 30
	w.version++
	w.send(msg.TemplateSeen{Name: "ddim", Version: w.version})
	w.setMemory(1024, 0)
	w.wantMemory(w.nextOpen(), 128)
}

func TestParkBudget_ABusyLaneLeavesNoRoomForANomadJob(t *testing.T) {
	w := newGrowingWorld(t, 2, 1024)
	spec := modelSpec("a")
	spec.GPUs = 16
	w.await(w.submitWithMemory(spec), gang.Succeeded)
	all := slices.Clone(w.core.lanes.All())
	w.until(2, "the lanes are idle", func() bool { return all[0].Gang() == "" && all[1].Gang() == "" })
	w.await(w.submitWithMemory(modelSpec("a")), gang.Running)
	w.send(msg.JobsBlocked{Groups: []msg.BlockedGroup{{Count: 1, Need: gang.Need{MemoryMiB: 600 << 10}}}})
	w.tickFor(time.Second)
	for _, l := range all {
		if l.Gang() == "" && l.State() == gang.LaneIdle {
			t.Errorf("the idle lane on %s stays open, although no node has 600 GiB free", l.Node())
		}
	}
}

func TestParkBudget_AnIdleLaneYieldsItsExtraMemory(t *testing.T) {
	for jobGiB, wantOpen := range map[int]bool{500: true, 600: false} {
		w := newGrowingWorld(t, 1, 1024)
		w.await(w.submitWithMemory(modelSpec("a")), gang.Succeeded)
		lane := w.core.lanes.All()[0]
		w.until(2, "the lane is idle", func() bool { return lane.State() == gang.LaneIdle && lane.Gang() == "" })
		w.send(msg.JobsBlocked{Groups: []msg.BlockedGroup{{Count: 1, Need: gang.Need{MemoryMiB: jobGiB << 10}}}})
		for range 6 {
			w.tickFor(yieldInterval / 2)
		}
		if open := lane.State() == gang.LaneIdle; open != wantOpen {
			t.Errorf("a Nomad job needs %d GiB: the lane is %s", jobGiB, lane.State())
		}
	}
}

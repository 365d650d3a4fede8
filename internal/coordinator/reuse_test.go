package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// reuseWorld returns a world with one node of 1000 MiB, whose lanes stay open.
func reuseWorld(t *testing.T) *world {
	w := readyWorld(t, 1, 1, 1)
	w.laneIdle = time.Hour
	w.restart(1)
	w.until(1, "the leader schedules", w.core.View().Deciding)
	v := w.nodeView(0, 1)
	v.Capacity = cluster.Resources{CPUMHz: 8000, MemoryMiB: 1000}
	w.send(msg.NodeChanged{Node: v})
	return w
}

func (w *world) submitCommand(memoryMiB int) gang.ID {
	return w.submitCommandAs(simSpec(1, 1), memoryMiB)
}

func (w *world) submitCommandAs(spec gang.Spec, memoryMiB int) gang.ID {
	template := msg.Template{Overrides: &gang.OverridePolicy{Allow: gang.OverrideNames}}
	spec.Overrides = &gang.Overrides{Command: "train", Resources: gang.Need{MemoryMiB: memoryMiB}}
	template.Fill(&spec)
	w.must(template.Admit(&spec))
	return w.submit(spec)
}

// runSweep runs a number of one-GPU gangs, and returns how many lanes they used.
func (w *world) runSweep(gangs, memoryMiB int) int {
	var ids []gang.ID
	for range gangs {
		ids = append(ids, w.submitCommand(memoryMiB))
	}
	used := make(map[gang.LaneID]bool)
	for _, id := range ids {
		w.until(1, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
		used[w.core.gangs.Get(id).Members()[0].Lane] = true
	}
	return len(used)
}

func TestReuse_SweepOpensOneLaneForEachSlot(t *testing.T) {
	for memoryMiB, want := range map[int]int{100: 8, 300: 3} {
		if got := reuseWorld(t).runSweep(30, memoryMiB); got != want {
			t.Errorf("gangs of %d MiB used %d lanes, want %d", memoryMiB, got, want)
		}
	}
}

func TestReuse_OnlyIfTheKeeperResets(t *testing.T) {
	w := reuseWorld(t)
	w.neverResets = true
	if got := w.runSweep(12, 100); got != 12 {
		t.Errorf("12 gangs used %d lanes", got)
	}
}

func TestReuse_VacantLanesGiveUpTheirMemory(t *testing.T) {
	w := reuseWorld(t)
	w.runSweep(8, 100)
	l := w.core.gangs.Get(w.submitCommand(650)).Lanes()[0]
	w.until(1, "the gang's lane is dispatched", func() bool { return l.Stage() >= lanes.Dispatched })
	held := 0
	for _, l := range w.core.lanes.All() {
		if !l.Freed() {
			held += l.Need().MemoryMiB
		}
	}
	if held != 950 {
		t.Errorf("the lanes hold %d of 1000 MiB", held)
	}
}

func TestReuse_MinWarmKeepsNoVacantLane(t *testing.T) {
	w := modelWorld(t, 1, scheduler.Model{Name: "ddim", MinWarm: 1})
	w.runSweep(2, 0)
	w.tickFor(w.laneIdle + time.Second)
	w.until(1, "the lanes close", func() bool { return len(w.core.lanes.All()) == 0 })
}

func TestReuse_AlternatingGangsKeepTheirLanes(t *testing.T) {
	w := reuseWorld(t)
	used := make(map[gang.LaneID]bool)
	for i := range 9 {
		id := w.submitCommand(100 + i%3)
		w.until(1, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
		used[w.core.gangs.Get(id).Members()[0].Lane] = true
	}
	if len(used) != 3 {
		t.Errorf("three kinds of gangs used %d lanes", len(used))
	}
}

func TestReuse_AVictimResetsOnlyLanesThatItsPreemptorCanUse(t *testing.T) {
	for tenant, reuses := range map[string]bool{"default": true, "other": false} {
		w := reuseWorld(t)
		w.noProtocol = true
		w.runSteps = 1_000_000
		victim := w.submitCommandAs(tierSpec("background", 8, 8), 100)
		w.await(victim, gang.Running)
		lane := w.core.gangs.Get(victim).Members()[0].Lane

		spec := tierSpec("interactive", 8, 8)
		spec.Tenant = tenant
		preemptor := w.submitCommandAs(spec, 100)
		w.await(preemptor, gang.Running)

		if reused := w.core.gangs.Get(preemptor).Members()[0].Lane == lane; reused != reuses {
			t.Errorf("tenant %s: reused the victim's lane: %t", tenant, reused)
		}
		if yielded := w.counts["msg.YieldRun"] > 0; yielded != reuses {
			t.Errorf("tenant %s: the victim kept its lane: %t", tenant, yielded)
		}
	}
}

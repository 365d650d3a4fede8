package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// startReclaim runs a checkpointed gang until it is ordered to stop for a gang of the given tenant in the same tier.
// It returns the new gang's ID.
func startReclaim(t *testing.T, tenant string) (*barrierWorld, gang.ID) {
	w := startOrdinaryProgram(t, func(s *gang.Spec) {
		s.Tier = "production"
		s.Estimate = 24 * time.Hour
		s.Checkpoint.Every = 30 * time.Minute
	})
	w.setRules(func(rules *scheduler.Config) {
		rules.Reclaim = scheduler.ReclaimCheckpointed
		rules.Tenants = []scheduler.Tenant{{Name: "a", Guaranteed: 8}, {Name: "b", Weight: 1000}}
	})
	w.setTiers(func(tier *scheduler.Tier) { tier.Grace = time.Minute })
	w.until(2, "the first save order", func() bool { return w.members[0] != nil && w.members[1] != nil })
	w.installHandlers()
	w.tickFor(30 * time.Minute)
	w.saveAfter(0)
	w.tickFor(time.Minute)
	spec := tierSpec("production", 8, 8)
	spec.Tenant = tenant
	id := w.submit(spec)
	w.until(2, "the order to stop", func() bool { w.tickFor(time.Second); return w.order.Hold })
	return w, id
}

func TestReclaim_WaitsForASlowSave(t *testing.T) {
	w, newcomer := startReclaim(t, "b")
	for range 12 {
		w.send(msg.KeeperCheckpointProgress{Keeper: w.members[0].id(), Run: w.currentGang().Run()})
		w.runFor(10 * time.Second)
	}
	w.saveAfter(0)
	w.await(newcomer, gang.Running)
	if a := w.currentGang().Attempts()[0]; a.Mode != string(scheduler.Graceful) || a.SavedStep != w.order.Step {
		t.Errorf("the attempt ended as %+v", a)
	}
}

func TestReclaim_OnlyAGuaranteeStopsAGangWhoseSaveFails(t *testing.T) {
	for tenant, want := range map[string]gang.State{"a": gang.Queued, "b": gang.Running} {
		w, newcomer := startReclaim(t, tenant)
		w.send(msg.KeeperCommitted{Keeper: w.members[0].id(), Run: w.currentGang().Run(), Step: w.order.Step, Err: "disk full"})
		w.runFor(2 * time.Minute)
		s := w.statusOf(w.core.gangs.Get(newcomer), false)
		if w.state(w.id) != want || w.core.checkpoints.InGrace(w.currentGang()) || want == gang.Running && s.Wait.Blocker.Protection != ganginfo.ProtectedMinRun {
			t.Errorf("the victim is %s, and the gang of tenant %s is %s: %s", w.state(w.id), tenant, s.State, s.Reason)
		}
	}
}

func TestPreemption_StretchesTheGraceToAMeasuredSave(t *testing.T) {
	w := newBarrierWorld(t, 4*time.Minute, 0)
	w.setTiers(func(tier *scheduler.Tier) { tier.ScaledGrace = true })
	w.saveAfter(20 * time.Second)
	w.runFor(2 * time.Minute)
	urgent := w.submit(tierSpec("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.saveAfter(30 * time.Second)
	w.await(urgent, gang.Running)
	if a := w.currentGang().Attempts()[0]; a.Mode != string(scheduler.Graceful) || a.SavedStep != w.order.Step {
		t.Errorf("the attempt ended as %+v", a)
	}
}

// A save in an attempt's first minute does not show that the program saves by itself, but its cost is measured.
func TestPreemption_CollectsAFinishedSaveWhoseCostExceedsTheGrace(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	g := w.currentGang()
	w.runFor(35 * time.Second)
	w.saveUnprompted(0)
	first := w.submit(tierSpec("interactive", 16, 8))
	w.await(first, gang.Running)
	w.send(w.cancelRequest(first))
	w.await(w.id, gang.Running)
	w.runFor(38 * time.Second)
	before := *g.NewestCheckpoint()
	if cost := lastEvent[scheduler.Saved](w.world).Cost; g.Attempt() != 2 || before.Unrequested || cost < 20*time.Second {
		t.Fatalf("attempt %d resumed from %+v, whose cost is %s", g.Attempt(), before, cost)
	}

	w.submit(tierSpec("interactive", 16, 8))
	w.until(2, "the stop", func() bool { return w.order.Urgent || g.State() != gang.Running })
	w.reportStatus(0, msg.KeeperSaveStatus{Written: true, SettledFor: 5 * time.Second})
	w.reportStatus(1, noHandler)
	w.await(w.id, gang.Queued)
	if a := g.Attempts()[1]; a.Mode != string(scheduler.Graceful) || a.SavedStep <= before.Step {
		t.Errorf("the second stop was %s, and left checkpoint %d; the first left %d", a.Mode, a.SavedStep, before.Step)
	}
}

func TestLostRunTime_SurvivesAFailover(t *testing.T) {
	w := startOrdinaryProgram(t, func(s *gang.Spec) { s.Checkpoint = nil })
	const ran = 20 * time.Second
	w.runFor(ran)
	urgent := w.submit(tierSpec("interactive", 16, 8))
	w.await(urgent, gang.Running)
	w.send(w.cancelRequest(urgent))
	w.await(w.id, gang.Running)
	w.restart(1)
	if g := lastEvent[scheduler.Adopt](w.world).Gang; g.ID != w.id || (g.Lost-ran).Abs() > time.Second {
		t.Errorf("the new leader adopted %+v, want about %s of lost run time", g, ran)
	}
}

func TestPreemption_WritesAtStartupAreNoProgress(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.setTiers(func(tier *scheduler.Tier) { tier.ScaledProtection = true })
	w.runFor(10 * time.Second)
	w.saveUnprompted(0)
	w.runFor(5 * time.Minute)
	first := w.submit(tierSpec("interactive", 16, 8))
	w.await(first, gang.Running)
	w.send(w.cancelRequest(first))
	w.await(w.id, gang.Running)
	w.submit(tierSpec("interactive", 16, 8))
	w.runFor(9 * time.Minute)
	if w.state(w.id) != gang.Running {
		t.Errorf("after losing 5 minutes of work, the gang is %s within 10 minutes, want running", w.state(w.id))
	}
}

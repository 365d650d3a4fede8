package coordinator

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// reasons counts gangs by the reason for their wait.
type reasons map[client.WaitCode]int

func (w *world) waitingByReason() reasons {
	out := make(reasons)
	for group, gangs := range w.core.View().Waits().Groups {
		out[group.Reason] += gangs
	}
	return out
}

func (w *world) wantWaits(waiting, startable reasons) {
	w.t.Helper()
	if got := w.waitingByReason(); !maps.Equal(got, waiting) {
		w.t.Fatalf("waiting gangs: %v, want %v", got, waiting)
	}
	got := make(reasons)
	for _, g := range w.core.View().Waits().Startable {
		got[g.Reason]++
	}
	if !maps.Equal(got, startable) {
		w.t.Fatalf("startable gangs: %v, want %v", got, startable)
	}
}

// queuedGangs is the sum of gangd_queued_gangs.
func (w *world) queuedGangs() (sum int) {
	for _, load := range w.core.View().Gauges().Workloads {
		sum += load.QueuedGangs
	}
	return sum
}

func TestWaits_HeldAndDependentGangsAreNotStartable(t *testing.T) {
	w := endlessWorld(t, 1)
	ids := w.submitAll(stageSpec("draft", "0-2%1"), stageSpec("last", "", gang.Dependency{Gang: "draft"}))
	w.send(msg.HoldRequest{ID: ids[2], Held: true})
	w.await(ids[0], gang.Running)
	wide := w.submit(simSpec(8, 8))
	w.wantWaits(reasons{client.WaitArrayLimit: 1, client.WaitHeld: 1, client.WaitDependency: 1, client.WaitCapacity: 1}, nil)

	w.send(msg.HoldRequest{ID: wide, Held: true})
	w.send(w.cancelRequest(ids[1]))
	w.send(w.cancelRequest(ids[0]))
	w.until(2, "an idle cluster", func() bool { return w.core.lanes.Count() == 0 })
	w.wantWaits(reasons{client.WaitHeld: 2}, nil)
	if n := w.queuedGangs(); n != 0 {
		t.Errorf("%d held gangs count as queued, and would raise the alerts on the queue's age", n)
	}
}

func TestWaits_GangsOverQuotaOrBudgetAreNotStartable(t *testing.T) {
	w := policyWorld(t, policy.Rules{Tenants: map[string]policy.Tenant{
		"poor": {Budget: policy.Budget{Period: policy.Day, Limit: policy.Amount{GPUHours: 0.02}}},
	}})
	w.editRules = func(c *scheduler.Config) { c.Tenants = []scheduler.Tenant{{Name: "capped", MaxGPUs: 8}} }
	w.failOver()
	w.startGang(2, withTenant("capped", simSpec(8, 8)))
	w.submit(withTenant("capped", simSpec(8, 8)))
	poor, _ := w.startGang(2, withTenant("poor", simSpec(8, 8)))
	w.await(poor, gang.Queued)
	w.wantWaits(reasons{client.WaitQuota: 1, client.WaitBudget: 1}, nil)
}

func TestWaits_GangBehindAReservationIsNotStartable(t *testing.T) {
	w := endlessWorld(t, 2)
	w.startGang(2, hourLongSpec("running", 8))
	w.submit(hourLongSpec("wide", 16))
	long := simSpec(8, 8)
	long.Estimate = 10 * time.Hour
	w.submit(long)
	w.wantWaits(reasons{client.WaitCapacity: 1, client.WaitReserved: 1}, nil)
}

func TestWaits_GangBlockedByMaintenanceIsNotStartable(t *testing.T) {
	w := readyWorld(t, 301, 1, 1)
	w.must(w.planWindow("night", "client-0", 30*time.Second, 90*time.Second))
	w.submit(hourLongSpec("long", 8))
	w.wantWaits(reasons{client.WaitMaintenance: 1}, nil)
}

func TestWaits_AGangWithoutATemplateIsStartableWhileItFits(t *testing.T) {
	w := endlessWorld(t, 2)
	narrow := w.submit(simSpec(8, 8))
	w.submit(simSpec(16, 8))
	w.templateErr = fmt.Errorf("job was stopped: %w", msg.ErrTemplate)
	w.send(msg.LaneOpened{Lane: w.core.gangs.Get(narrow).Members()[0].Lane, Err: w.templateErr})
	w.await(narrow, gang.Queued)
	w.until(2, "an idle cluster", func() bool { return w.core.lanes.Count() == 0 })
	both := reasons{client.WaitTemplateUnavailable: 2}
	w.wantWaits(both, both)

	other := simSpec(8, 8)
	other.Template = "other"
	w.startGang(2, other)
	w.wantWaits(both, reasons{client.WaitTemplateUnavailable: 1})

	w.startGang(2, other)
	w.wantWaits(both, nil)
}

func TestWaits_AGangWithoutItsWeightsIsStartable(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	w.send(msg.CacheReported{UUIDs: w.nodes[0].uuids, Report: weights.Report{CapacityBytes: 1 << 40}})
	id := w.submit(spec)
	w.until(2, "the download", func() bool { return w.core.View().Gang(id).Code == client.WaitWeights })
	w.wantWaits(reasons{client.WaitWeights: 1}, reasons{client.WaitWeights: 1})
}

func TestWaits_AGangThatWaitsForALostWriterIsStartable(t *testing.T) {
	w := nfsWorld(t, 2, time.Hour)
	id, _ := w.loseWriter(1)
	lostWriter := reasons{view.ReasonLostWriter: 1}
	w.wantWaits(lostWriter, lostWriter)
	if n := w.queuedGangs(); n != 1 {
		t.Errorf("%d gangs count as queued", n)
	}

	w.send(msg.HoldRequest{ID: id, Held: true})
	w.wantWaits(reasons{client.WaitHeld: 1}, nil)
}

// Release 0.4 told the engine to hold every gang after a cancel. No rule causes such an unexplained hold, so the test
// sends one itself.
func TestWaits_AHoldWithoutAKnownCauseIsStartable(t *testing.T) {
	w := endlessWorld(t, 1)
	first, _ := w.startGang(2, simSpec(8, 8))
	id := w.submit(simSpec(8, 8))
	w.must(w.core.engine.Send(scheduler.Hold{ID: id, Held: true}))
	w.send(msg.Tick{})
	held := reasons{client.WaitHeld: 1}
	w.wantWaits(held, nil)

	w.send(w.cancelRequest(first))
	w.until(2, "an idle cluster", func() bool { return w.core.lanes.Count() == 0 })
	w.wantWaits(held, held)
	if n := w.queuedGangs(); n != 1 {
		t.Errorf("%d gangs count as queued", n)
	}
}

func TestWaits_FollowAGangThroughARestart(t *testing.T) {
	w := endlessWorld(t, 2)
	id := w.submit(simSpec(8, 8))
	g := w.core.gangs.Get(id)
	launching := reasons{client.WaitCode(gang.Launching): 1}
	w.wantWaits(launching, launching)

	w.until(2, "the gang's keeper", func() bool { return g.Times().Admitted != 0 })
	w.wantWaits(launching, nil) // it is loading
	w.await(id, gang.Running)
	w.wantWaits(nil, nil)

	w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Message: "crashed"})
	recovering := reasons{client.WaitCode(gang.Recovering): 1}
	w.wantWaits(recovering, recovering)
}

func TestWaits_AreCountedWhileALeaderReconciles(t *testing.T) {
	w := endlessWorld(t, 1)
	w.startGang(2, simSpec(8, 8))
	w.submit(simSpec(8, 8))
	w.send(msg.HoldRequest{ID: w.submit(simSpec(8, 8)), Held: true})
	w.restart(2)
	if got := w.waitingByReason()[client.WaitStarting]; got != 2 {
		t.Errorf("%d gangs wait for the leader, want 2", got)
	}
	if got := w.core.View().Waits().Startable; len(got) != 1 {
		t.Errorf("startable: %+v, want the gang that is not held", got)
	}
}

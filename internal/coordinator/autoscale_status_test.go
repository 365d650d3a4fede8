package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestPoolSilence_IsExpectedOnlyIfEveryNodeIsLeaving(t *testing.T) {
	check := func(w *world, when string, want bool) {
		t.Helper()
		if got := w.core.View().SilenceExpected(); got != want {
			t.Errorf("%s: got %t, want %t", when, got, want)
		}
	}
	check(poolWorld(t), "without pools", false)

	w := poolWorld(t, onDemandPool(), spotPool())
	w.addNodes("demand", 3)
	w.awaitWanted("demand", 3)
	check(w, "in service", false)
	w.awaitWanted("demand", 0)
	check(w, "scaled to zero", true)
	w.addNodes("spot", 1)
	check(w, "with a spot node", false)
	w.reportSpot(w.nodes[3], &msg.SpotNotice{Left: time.Minute})
	check(w, "after its notice", true)
	w.addNodes("", 1)
	check(w, "with a fixed node", false)
	for _, n := range w.nodes {
		w.send(msg.HostSilent{UUIDs: n.uuids})
	}
	check(w, "with a fixed node that is silent", false)
}

func TestPoolSilence_IsUnexpectedWhileAnIneligibleNodeRunsAGang(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.addNodes("demand", 1)
	w.awaitWanted("demand", 1)
	w.startGang(2, simSpec(8, 8))
	view := w.nodeView(0, 2)
	view.Eligible = false
	w.send(msg.NodeChanged{Node: view})
	if w.core.View().SilenceExpected() {
		t.Error("SilenceExpected() = true, so a partitioned leader would keep leading and stop the gang")
	}
}

func TestPool_CostOverTheLimitIsReported(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.capacity.MaxHourlyCost = 200
	w.restart(2)
	w.awaitPlan()
	w.addNodes("demand", 2)
	w.tickFor(2 * planInterval)
	w.wantNoConditions()
	w.addNodes("demand", 1)
	w.tickFor(2 * planInterval)
	w.wantProblem("300.00", "max_hourly_cost = 200.00")
}

func TestPool_NodeThatPausesTheAutoscalerIsReported(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.addNodes("demand", 1)
	w.awaitWanted("demand", 1)
	view := w.nodeView(0, 2)
	view.Draining = true
	view.Eligible = false
	w.send(msg.NodeChanged{Node: view})
	w.submit(simSpec(8, 8))
	w.awaitWanted("demand", 2)
	w.wantNoConditions()
	w.tickFor(2 * time.Minute)
	w.wantProblem("client-0", "pauses the Autoscaler")
}

func TestPool_LateNodesGiveNoExpectedStart(t *testing.T) {
	pool := onDemandPool()
	pool.OrderTimeout = time.Hour
	w := poolWorld(t, pool)
	id := w.submit(simSpec(8, 8))
	w.awaitWanted("demand", 1)
	w.tickFor(2 * pool.Boot)
	w.wantWaitReason(id, client.WaitProvisioning, "longer than expected")
	if starts := w.core.View().Explain(id).Starts; starts != 0 {
		t.Errorf("the gang has the wrong expected start %d", starts)
	}
}

func TestPool_NodeKeepsItsNameAfterScaleIn(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.addNodes("demand", 1)
	id := w.submit(simSpec(8, 8))
	w.wantSuccessInAttempt(id, 1)
	w.awaitWanted("demand", 0)
	w.send(msg.NodeRemoved{ID: "node-0"})
	if members, nodes := w.core.View().Gang(id).Lanes, w.core.View().Nodes(); len(nodes) != 0 || members[0].NodeName != "client-0" {
		t.Errorf("members %+v, nodes %+v", members, nodes)
	}
}

func TestPlan_OnAnEmptyPoolWaitsForMoreNodes(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	plan, err := w.dryRun(func() bool { return false }, simSpec(16, 8))
	w.must(err)
	if reason := plan.Gangs[0].Reason; !mentions(reason, "16 GPUs", "more nodes") || mentions(reason, "recover") {
		t.Errorf("reason: %s", reason)
	}
}

func TestPools_TotalCostIsTheSumOfAllPools(t *testing.T) {
	w := poolWorld(t, onDemandPool(), spotPool())
	w.addNodes("demand", 2)
	w.addNodes("spot", 1)
	w.tickFor(2 * planInterval)
	pools, err := w.core.View().Pools()
	w.must(err)
	if want := 2*onDemandPool().Price + spotPool().Price; pools.HourlyCost != want {
		t.Errorf("the pools cost %g an hour, want %g", pools.HourlyCost, want)
	}
}

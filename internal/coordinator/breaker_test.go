package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const breakerCondition = "circuit breaker is open"

func (w *world) breaker() health.Breaker { return w.core.View().Gauges().Breaker }

func (w *world) nodesIn(state string) (ids []string) {
	for _, n := range w.core.View().Nodes() {
		if n.State == state {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// breakStore makes the first few nodes fail their blob store checks, and waits until the circuit breaker opens.
func (w *world) breakStore(nodes int) {
	w.t.Helper()
	for _, n := range w.nodes[:nodes] {
		w.readOnly = append(w.readOnly, n.id)
	}
	w.until(4, "the breaker opens", func() bool { return w.breaker().Open })
	settled := w.now.Add(30 * time.Second)
	w.until(4, "all nodes have been checked again", func() bool { return w.now.After(settled) })
}

func TestBreaker_StopsAtATenthOfTheClusterOrOneNode(t *testing.T) {
	for nodes, want := range map[int]int{6: 1, 10: 1, 30: 3} {
		w := checkedWorld(t, nodes)
		w.breakStore(5)
		if got := w.nodesIn(client.NodeUnhealthy); len(got) != want || !w.reportsCondition(breakerCondition) {
			t.Errorf("of %d nodes, %v are unhealthy, want %d; conditions: %v", nodes, got, want, w.core.View().Conditions())
		}
	}
}

func TestBreaker_OneFaultyNodeDoesNotOpenIt(t *testing.T) {
	w := checkedWorld(t, 4)
	w.readOnly = []string{"node-0"}
	w.until(4, "the node is excluded", func() bool { return w.failedCheck("node-0") == cluster.CheckBlobStore })
	if b := w.breaker(); b != (health.Breaker{Removed: 8, Limit: 8}) || w.reportsCondition(breakerCondition) {
		t.Errorf("the breaker is %+v; conditions: %v", b, w.core.View().Conditions())
	}
}

func TestBreaker_RemovesTheNextNodeAndClosesByItself(t *testing.T) {
	w := checkedWorld(t, 4)
	w.breakStore(2)
	repaired := w.nodesIn(client.NodeUnhealthy)[0]
	w.readOnly = slices.DeleteFunc(w.readOnly, func(id string) bool { return id == repaired })
	if !w.reportsCondition("still in service: " + w.core.nodes.Name(w.readOnly[0])) {
		t.Errorf("conditions: %v", w.core.View().Conditions())
	}
	w.until(4, "the other node is excluded instead", func() bool { return slices.Equal(w.nodesIn(client.NodeUnhealthy), w.readOnly) })
	if b := w.breaker(); b.Open {
		t.Errorf("the breaker is %+v", b)
	}
}

func TestBreaker_ClosesOnceAnOperatorHasRemovedTheNodes(t *testing.T) {
	w := checkedWorld(t, 4)
	w.breakStore(2)
	for i := range 2 {
		node := w.nodeView(i, 4)
		node.Eligible = false
		w.send(msg.NodeChanged{Node: node})
	}
	if b := w.breaker(); b.Removed != 0 || b.Open {
		t.Errorf("the breaker is %+v", b)
	}
}

func TestBreaker_IsSharedByAllKindsOfInference(t *testing.T) {
	w := checkedWorld(t, 4)
	w.readOnly = []string{"node-0"}
	w.until(4, "the node is excluded", func() bool { return w.failedCheck("node-0") == cluster.CheckBlobStore })
	w.divergeOnce("alice")
	w.wantQuarantined("while a node is excluded")
	if !w.breaker().Open {
		t.Errorf("after a refusal, the breaker is %+v", w.breaker())
	}
}

func TestBreaker_BoundsManyTenantsAndABrokenHealthCheck(t *testing.T) {
	w := readyWorld(t, 1, 3, 2)
	for i := range 10 {
		w.divergeOnce(fmt.Sprint("tenant-", i))
		for _, q := range w.core.View().Quarantines() {
			w.must(w.requestErr(msg.HealthCheckFailed{UUID: q.UUID, Since: q.Since, Reply: 901}))
		}
		if i == 8 {
			w.failOver()
		}
	}
	if got := w.quarantinedGPUs(); len(got) != 8 || !w.reportsCondition(breakerCondition) {
		t.Fatalf("%v are quarantined; conditions: %v", got, w.core.View().Conditions())
	}
	w.jump(health.ConfirmedTTL)
	if b := w.breaker(); b.Removed != 0 || b.Open {
		t.Errorf("a day later, the breaker is %+v", b)
	}
}

func TestBreaker_BoundsNodesBlamedForFailedLaunches(t *testing.T) {
	w := readyWorld(t, 2, 4, 2)
	for range 3 {
		g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
		w.send(msg.LaneBlocked{Lane: g.Members()[0].Lane, Reason: "memory exhausted"})
	}
	w.tickFor(blockedLaneTimeout + time.Second)
	if got := w.nodesIn(client.NodeFull); len(got) != 1 || !w.breaker().Open {
		t.Fatalf("%v are full, and the breaker is %+v", got, w.breaker())
	}
}

func TestBreaker_GangLeavesAnIsolatedNodeThatStaysInService(t *testing.T) {
	w := checkedWorld(t, 5)
	w.readOnly = []string{"node-0"}
	w.until(4, "the node is excluded", func() bool { return w.failedCheck("node-0") == cluster.CheckBlobStore })
	_, keepers := w.startGang(4, simSpec(16, 8))
	w.isolated = keepers[1].node.id
	g := w.failAttempt(keepers[1], "crash")
	w.until(4, "the gang succeeds", func() bool { return g.State() == gang.Succeeded })
	if w.failedCheck(w.isolated) != "" || placedOn(g, w.isolated) || !w.reportsCondition("network probe failed") {
		t.Errorf("the gang ran on %v; conditions: %v", g.Members(), w.core.View().Conditions())
	}
}

func TestBreaker_HardEvidenceNeitherCountsNorWaits(t *testing.T) {
	w := checkedWorld(t, 5)
	w.breakStore(2)
	gpus := w.nodes[2].gpus()
	gpus[0] = msg.GPUView{UUID: gpus[0].UUID, Model: gpus[0].Model, Failed: true, Reason: "XID 48"}
	w.send(msg.Inventory{GPUs: gpus})
	w.must(w.requestErr(msg.QuarantineRequest{UUID: "GPU-3-0", Reply: 901}))
	w.send(msg.HostSilent{UUIDs: w.nodes[4].uuids})
	for id, want := range map[string]int{"node-2": 7, "node-3": 7, "node-4": 0} {
		if free := w.core.Cluster().Node(id).Free().Count(); free != want {
			t.Errorf("%s has %d free GPUs; want %d", id, free, want)
		}
	}
	if b := w.breaker(); b.Removed != 8 {
		t.Errorf("the breaker is %+v", b)
	}
}

func TestExclusion_ExpiresWithoutNewEvidence(t *testing.T) {
	w := checkedWorld(t, 2)
	w.readOnly = []string{"node-0"}
	w.until(4, "the node is excluded", func() bool { return w.failedCheck("node-0") == cluster.CheckBlobStore })
	w.tickFor(3 * time.Minute) // no check result is delivered
	if check := w.failedCheck("node-0"); check != "" {
		t.Errorf("the node still fails %s", check)
	}
}

func TestExclusion_GangFailuresNeverRemoveTheOnlyNode(t *testing.T) {
	w := checkedWorld(t, 1)
	for _, tenant := range []string{"a", "b"} {
		w.await(w.submit(tenantSpec(tenant, 8)), gang.Succeeded)
	}
	for _, tenant := range []string{"a", "b", "a"} {
		spec := tenantSpec(tenant, 8)
		spec.InfraRetries = 1
		id, _ := w.startGang(4, spec)
		for range spec.InfraRetries + 1 {
			w.await(id, gang.Running)
			w.failAttempt(w.keepers[w.core.gangs.Get(id).Lanes()[0].ID()], "crash")
		}
		w.await(id, gang.Failed)
	}
	w.tickFor(2 * time.Second)
	if got := w.nodesIn(client.NodeUnhealthy); len(got) > 0 {
		t.Errorf("%v is unhealthy: %v", got, w.core.View().Conditions())
	}
}

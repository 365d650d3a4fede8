package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/checks"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// answerCheck simulates a driver plugin running a check. A node's address is its ID.
func (w *world) answerCheck(c msg.CheckNode) {
	i := slices.IndexFunc(w.nodes, func(n *simNode) bool { return slices.Contains(n.uuids, c.UUID) })
	if i < 0 { // the node exists only in the test's reports
		return
	}
	n := w.nodes[i]
	answer := msg.NodeChecked{UUIDs: n.uuids, ID: c.ID}
	for _, peer := range c.Peers {
		answer.Reached = append(answer.Reached, n.id != w.isolated && peer != w.isolated)
	}
	if len(c.Peers) == 0 && slices.Contains(w.readOnly, n.id) {
		answer.BlobError = "read-only file system"
	}
	w.post("driver "+n.id, answer)
}

// checkedWorld returns a world whose nodes have reported addresses, so that the leader can run network probes between them.
func checkedWorld(t *testing.T, nodes int) *world {
	w := readyWorld(t, 7, nodes, 4)
	for _, n := range w.nodes {
		w.send(msg.DriverUp{UUIDs: n.uuids, Address: n.id})
	}
	return w
}

func (w *world) failedCheck(id string) cluster.HealthCheck {
	all := w.core.View().Nodes()
	return cluster.HealthCheck(all[slices.IndexFunc(all, func(n client.NodeStatus) bool { return n.ID == id })].FailedCheck)
}

// failAttempt reports an error in one lane, and waits for the next attempt or the end.
func (w *world) failAttempt(k *simKeeper, class string) *gangs.Gang {
	run := k.run
	w.send(msg.KeeperError{Keeper: k.id(), Run: run, Class: class, Retryable: true, Message: "injected"})
	g := w.core.gangs.Get(run.Gang)
	w.until(4, "the attempt is over", func() bool { return g.Attempt() > run.Attempt || g.State() == gang.Queued || g.State().Terminal() })
	return g
}

func TestHealth_IsolatedNodeCostsNoRetry(t *testing.T) {
	w := checkedWorld(t, 3)
	spec := simSpec(16, 8)
	spec.InfraRetries = 0
	id, keepers := w.startGang(4, spec)
	w.isolated = keepers[1].node.id
	g := w.failAttempt(keepers[0], "crash")
	if g.Failures() != 0 || len(g.AvoidedNodes()) != 0 || g.Attempts()[0].Failure != string(failure.NodeUnreachable) {
		t.Fatalf("the gang is %+v", g.Record())
	}
	w.until(4, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
	if placedOn(g, w.isolated) || w.failedCheck(w.isolated) != cluster.CheckNetwork {
		t.Errorf("the gang ran on %v; nodes are %+v", g.Members(), w.core.View().Nodes())
	}
	repaired := w.isolated
	w.isolated = ""
	w.until(4, "the node returns", func() bool { return w.failedCheck(repaired) == "" })
}

func TestHealth_LostPeerChangesPlacement(t *testing.T) {
	for name, w := range map[string]*world{"probes pass": checkedWorld(t, 3), "no probes": readyWorld(t, 7, 3, 4)} {
		_, keepers := w.startGang(4, simSpec(16, 8))
		before := []string{keepers[0].node.id, keepers[1].node.id}
		g := w.failAttempt(keepers[0], msg.ClassPeerLost)
		w.until(4, "the gang is placed again", func() bool { return g.Attempt() == 2 })
		moved := slices.ContainsFunc(g.Members(), func(m gang.Member) bool { return !slices.Contains(before, m.Node) })
		if !moved || g.Failures() != 1 || w.core.View().Gauges().Nodes[client.NodeReady] != 3 {
			t.Errorf("%s: after %v the gang is %+v", name, before, g)
		}
	}
}

func TestHealth_UnrelatedFailuresExcludeNode(t *testing.T) {
	w := checkedWorld(t, 3)
	var bad string
	for _, tenant := range []string{"a", "b", "a"} {
		spec := simSpec(8, 8)
		spec.Tenant = tenant
		id, keepers := w.startGang(4, spec)
		if bad != "" && keepers[0].node.id != bad {
			t.Fatalf("the gang is on %s, not on %s", keepers[0].node.id, bad)
		}
		bad = keepers[0].node.id
		w.failAttempt(keepers[0], "crash")
		w.until(4, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded && len(w.core.lanes.All()) == 0 })
	}
	w.until(4, "the node is excluded for gang failures", func() bool { return w.failedCheck(bad) == cluster.CheckGangFailures })
	w.now = w.now.Add(checks.SetAsidePeriod)
	w.send(msg.Tick{})
	if w.failedCheck(bad) != "" {
		t.Error("the node did not return")
	}
}

func TestHealth_BlobStore(t *testing.T) {
	w := checkedWorld(t, 2)
	w.readOnly = []string{"node-0", "node-1"}
	w.until(4, "both nodes report the failure", func() bool { return w.core.probes.StoreFailures() == 2 })
	if w.failedCheck("node-0")+w.failedCheck("node-1") != "" || len(w.core.View().Conditions()) != 1 {
		t.Fatalf("in an outage: nodes %+v, conditions %+v", w.core.View().Nodes(), w.core.View().Conditions())
	}
	for _, id := range w.readOnly {
		if problem := w.core.View().Conditions()[0].Problem; !strings.Contains(problem, w.core.nodes.Name(id)) {
			t.Errorf("%q does not name %s", problem, id)
		}
	}
	w.readOnly = w.readOnly[:1]
	w.until(4, "one node is excluded", func() bool { return w.failedCheck("node-0") == cluster.CheckBlobStore })
	if _, keepers := w.startGang(4, simSpec(8, 8)); keepers[0].node.id != "node-1" {
		t.Errorf("a gang runs on %s", keepers[0].node.id)
	}
	w.readOnly = nil
	w.until(4, "the node returns to service", func() bool { return w.failedCheck("node-0") == "" })
}

func TestAvoidance_LostResultChangesPlacement(t *testing.T) {
	w := readyWorld(t, 8, 2, 4)
	w.runSteps = 1 << 30
	id, keepers := w.startGang(4, simSpec(8, 8))
	g := w.core.gangs.Get(id)
	first := g.Members()[0].Node
	k := keepers[0]
	w.post(string(k.lane), msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeStoreFailed, Message: "the file server is unreachable"})
	w.until(4, "the gang runs again", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
	if g.Members()[0].Node == first {
		t.Errorf("the gang returned to %s, although another node is free", first)
	}
}

func TestAvoidance_OnlyFreeNode(t *testing.T) {
	w := readyWorld(t, 7, 2, 4)
	w.runSteps = 1 << 30
	neighbor := simSpec(8, 8)
	neighbor.Tier = "background"
	other, _ := w.startGang(4, neighbor)
	id, keepers := w.startGang(4, simSpec(8, 8))
	g := w.failAttempt(keepers[0], "crash")
	if g.Attempt() != 2 {
		t.Fatalf("after one failure the gang is %s", g.State())
	}
	w.until(4, "the gang runs", func() bool { return g.State() == gang.Running })
	w.failAttempt(w.keepers[w.core.gangs.Get(id).Lanes()[0].ID()], "crash")
	waited := w.now.Add(20 * time.Second)
	w.until(4, "the gang's backoff is over", func() bool { return w.now.After(waited) })
	if g.State() != gang.Queued {
		t.Fatalf("after two failures the gang is %s", g.State())
	}
	w.until(4, "the gang tries the node again", func() bool { return g.State() == gang.Running })
	if got := w.core.gangs.Get(other).Attempt(); got != 1 {
		t.Errorf("the other gang is in attempt %d, want 1", got)
	}
	w.now = w.now.Add(gang.AvoidFor)
	if len(g.AvoidedNodes()) == 0 {
		t.Fatal("the gang stopped avoiding the node before ExpireAvoidance ran")
	}
	w.transition(w.core.queue.ExpireAvoidance)
	if len(g.AvoidedNodes()) != 0 {
		t.Errorf("the gang still avoids %v", g.AvoidedNodes())
	}
}

package coordinator

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	tooOldProtocol  = gang.MinLinkProtocol - 1
	tooOldCondition = "with a keeper older than release"
)

// reconnectTooOld makes a keeper reconnect with an unsupported protocol version.
func (w *world) reconnectTooOld(k *simKeeper) {
	w.send(msg.KeeperAdmit{Keeper: k.id(), Address: k.address, State: k.state, Run: k.run, Term: k.term, Protocol: tooOldProtocol})
}

func TestTooOld_NewLaneLosesItsGangWithoutARetry(t *testing.T) {
	w := warmWorld(t, 80, 2, 2)
	g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
	w.until(2, "a keeper", func() bool { return len(w.keepers) == 1 })
	k := w.keepersInOrder()[0]
	hello := w.inbox[string(k.lane)][0].(msg.KeeperAdmit)
	hello.Protocol = tooOldProtocol
	w.inbox[string(k.lane)][0] = hello

	w.until(2, "success", func() bool { return g.State() == gang.Succeeded })
	if r := g.Record(); r.Attempt != 2 || r.Failures != 0 || r.Members[0].Node == k.node.id {
		t.Errorf("attempt %d on %s after %d failures, want attempt 2 away from %s", r.Attempt, r.Members[0].Node, r.Failures, k.node.id)
	}
}

func TestTooOld_KeeperThatWouldIgnoreTheSetupLosesTheGang(t *testing.T) {
	w := warmWorld(t, 80, 2, 2)
	spec := simSpec(8, 8)
	spec.Overrides = &gang.Overrides{Command: "train", Setup: "install"}
	spec.Reuse = gang.ReuseNever
	g := w.core.gangs.Get(w.submit(spec))
	w.until(2, "a keeper", func() bool { return len(w.keepers) == 1 })
	k := w.keepersInOrder()[0]
	hello := w.inbox[string(k.lane)][0].(msg.KeeperAdmit)
	hello.Protocol = gang.SetupProtocol - 1
	w.inbox[string(k.lane)][0] = hello

	w.until(2, "success", func() bool { return g.State() == gang.Succeeded })
	if r := g.Record(); r.Attempt != 2 || r.Failures != 0 || r.Members[0].Node == k.node.id {
		t.Errorf("attempt %d on %s after %d failures, want attempt 2 away from %s", r.Attempt, r.Members[0].Node, r.Failures, k.node.id)
	}
}

func TestTooOld_BusyLaneFinishesItsGangAndGetsNoOther(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	first, keepers := w.startGang(1, simSpec(8, 8))
	old := keepers[0]
	w.reconnectTooOld(old)
	if !w.reportsCondition(string(old.lane)) || !w.reportsCondition(tooOldCondition) {
		t.Errorf("doctor does not name lane %s: %v", old.lane, w.core.View().Conditions())
	}

	next := w.core.gangs.Get(w.submit(simSpec(8, 8)))
	w.until(1, "success", func() bool { return next.State() == gang.Succeeded })
	if g := w.core.gangs.Get(first); g.State() != gang.Succeeded || g.Attempt() != 1 {
		t.Errorf("the running gang is %s in attempt %d", g.State(), g.Attempt())
	}
	if next.Attempt() != 1 || next.Members()[0].Lane == old.lane || w.reportsCondition(tooOldCondition) {
		t.Errorf("the next gang ran in attempt %d in %v; conditions: %v", next.Attempt(), next.Members(), w.core.View().Conditions())
	}
}

func TestTooOld_WarmLaneCloses(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	id, keepers := w.startGang(1, simSpec(8, 8))
	w.until(1, "success", func() bool { return w.state(id) == gang.Succeeded })
	startTime := w.now
	w.reconnectTooOld(keepers[0])
	w.until(1, "the lane's end", func() bool { return len(w.keepers) == 0 })
	if took := w.now.Sub(startTime); took >= w.laneIdle/2 {
		t.Errorf("the lane stayed open for %v", took)
	}
}

func TestTooOld_NodeKeepsItsGangAndGetsNoOtherUntilItIsUpgraded(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	running, _ := w.startGang(1, simSpec(4, 4))
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, TooOld: true})
	if n := w.firstNode(); n.State != client.NodeUnhealthy || n.FailedCheck != string(cluster.CheckVersion) {
		t.Errorf("the node is %s, with the failed check %q", n.State, n.FailedCheck)
	}

	waiting := w.submit(simSpec(4, 4))
	w.until(1, "the running gang's success", func() bool { return w.state(running) == gang.Succeeded })
	if w.state(waiting) != gang.Queued {
		t.Errorf("the new gang is %s", w.state(waiting))
	}
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids})
	w.until(1, "the new gang's success", func() bool { return w.state(waiting) == gang.Succeeded })
}

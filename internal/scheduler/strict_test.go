package scheduler

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/sim/soak"
)

// strictFuzzer tests the policy fcfs: gangs start by tier and arrival, and none overtakes a blocked gang. That is
// simple enough to check against an oracle that counts nodes one by one, and against an engine rebuilt from the
// nodes, the seats and the queue.
type strictFuzzer struct{ *fuzzer }

func TestFCFS_MatchesOracleAndRebuiltEngine(t *testing.T) {
	soak.Check(t, 50_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		fz.simpleGangs = true
		fz.cfg.Tenants = nil
		fz.cfg.Policy = Policy{Arrival: true, NoBackfill: true, NoPreemption: true}
		fz.e = New(fz.cfg)
		for range 4 {
			fz.Node(t)
		}
		t.Repeat(rapid.StateMachineActions(strictFuzzer{fz}))
		fz.checkReplay(t)
		return fz.eventCount
	})
}

// Check runs after every event.
func (fz strictFuzzer) Check(t *rapid.T) {
	fz.fuzzer.Check(t)
	fz.checkOrder(t)
	fz.checkRebuilt(t)
}

// checkOrder checks that the queue is ordered by tier and arrival. It also checks that the first gang that could ever
// run does not fit now.
func (fz strictFuzzer) checkOrder(t *rapid.T) {
	queue := fz.e.queuedIDs()
	rank := map[string]int{"high": 0, "mid": 1, "low": 2}
	for i, id := range queue[min(1, len(queue)):] {
		g := fz.gangs[id]
		before := fz.gangs[queue[i]]
		if rank[before.Spec.Tier] > rank[g.Spec.Tier] || before.Spec.Tier == g.Spec.Tier && before.Seq >= g.Seq {
			t.Fatalf("%s (%s, %d) is before %s (%s, %d)", before.ID, before.Spec.Tier, before.Seq, g.ID, g.Spec.Tier, g.Seq)
		}
	}
	for _, id := range queue {
		g := *fz.gangs[id]
		if g.Held || fz.now.Before(g.NotBefore) {
			continue
		}
		if code := fz.e.state.Queue.ByID[id].Wait.Code; code == client.WaitMaintenance || code == client.WaitReservedNodes {
			return // This gang blocks the others.
		}
		if oracleFitsNow(fz.e, g) {
			t.Fatalf("%s (%+v) fits, is first in the order, and waits for %s\n%s", id, *g.Spec, fz.e.state.Queue.ByID[id].Wait.Code, fz.history())
		} else if oracleFits(fz.e, g, cluster.Usable) {
			return // This gang blocks the others.
		}
	}
}

// checkRebuilt checks that a rebuilt engine has the same queue, starts nothing, and reports the same codes.
func (fz strictFuzzer) checkRebuilt(t *rapid.T) {
	f := rebuiltEngine(fz.e)
	out, err := f.Apply(Together{}, fz.now)
	if err != nil || slices.ContainsFunc(out, func(d Decision) bool { _, starts := d.(Start); return starts }) {
		t.Fatalf("the rebuilt engine returned %v, %v, want no start", out, err)
	}
	if got, want := f.queuedIDs(), fz.e.queuedIDs(); !slices.Equal(got, want) {
		t.Fatalf("the rebuilt engine's queue is %v, want %v", got, want)
	}
	all := fz.e.Explainer(fz.e.state.Now)
	for i, id := range fz.e.queuedIDs() {
		code, reason, position, _ := fz.e.Explainer(fz.e.state.Now).Explain(id)
		if code1, reason1, position1, _ := all.Explain(id); code1 != code || reason1 != reason || position1 != i+1 || position != i+1 {
			t.Fatalf("%s is at position %d; a new explainer reports %d, %s (%s), and a shared one %d, %s (%s)", id, i+1, position, code, reason, position1, code1, reason1)
		}
		if code2, reason2, position2, _ := f.Explainer(f.state.Now).Explain(id); code != code2 || reason != reason2 || position != position2 {
			t.Fatalf("%s: %s (%s), rebuilt %s (%s)", id, code, reason, code2, reason2)
		}
	}
}

// oracleFits reports whether some domain of the required level has enough nodes of one model with enough GPUs in the
// view. It counts nodes one by one, where the engine uses its indexes.
func oracleFits(e *Engine, g Gang, v cluster.View) bool {
	s := g.Spec
	level := -1
	if s.Topology.Require != "" {
		level, _ = e.Cluster().Level(s.Topology.Require)
	}
	type place struct{ domain, model string }
	nodes := make(map[place]int)
	for _, n := range e.Cluster().Nodes() {
		if s.GPU != "" && s.GPU != n.Model || n.MemoryMiB < s.GPUMemoryMiB || n.GPUsIn(v).Count() < s.GPUsPerNode || n.Spot && s.Checkpoint == nil || !n.Fits(v, s.MemberNeed) {
			continue
		}
		p := place{model: n.Model}
		for _, name := range n.Domains[:level+1] {
			p.domain += name + "/"
		}
		nodes[p]++
		if nodes[p] == s.Members() {
			return true
		}
	}
	return false
}

// oracleFitsNow is the oracle's result for the free GPUs. It excludes the nodes that the gang avoids, if the gang could run
// without them.
func oracleFitsNow(e *Engine, g Gang) bool {
	if len(g.Avoid) > 0 && oracleFits(withDrained(e, g.Avoid), g, cluster.Usable) {
		return oracleFits(withDrained(e, g.Avoid), g, cluster.Free)
	}
	return oracleFits(e, g, cluster.Free)
}

// withDrained returns an engine with a copy of e's cluster, in which the given nodes are drained.
func withDrained(e *Engine, avoid []string) *Engine {
	c := rebuiltEngine(e)
	for _, id := range avoid {
		if n := c.Cluster().Node(id); n != nil {
			s := n.Spec
			s.Schedulable = false
			if err := c.Cluster().Set(s); err != nil {
				panic(err)
			}
		}
	}
	return c
}

// rebuiltEngine returns the engine that a restart would build from the nodes, the seats and the queue.
func rebuiltEngine(e *Engine) *Engine {
	f := New(e.state.Config)
	f.state.Now = e.state.Now
	var all Together
	for _, n := range e.Cluster().Nodes() {
		all = append(all, NodeSet{e.state.Windows.Observed(n)})
	}
	for model, load := range e.state.Models.Learned {
		all = append(all, ModelLoad{model, load})
	}
	for _, w := range e.state.Windows.Planned {
		all = append(all, WindowSet{w})
	}
	for at, s := range e.state.Runs.Seats {
		all = append(all, Occupy{at, gang.Member{Node: s.Node.ID, GPUs: s.GPUs.Indexes()}, s.Need})
	}
	for _, id := range e.queuedIDs() {
		g := e.state.Queue.ByID[id].Gang
		g.Accepted = true
		all = append(all, Submit{g})
	}
	for _, ev := range all {
		if err := ev.apply(f); err != nil {
			panic(err)
		}
	}
	return f
}

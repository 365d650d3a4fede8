package coordinator

import (
	"math"
	"reflect"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// A keeper, or an impostor on its node, can only report on the gang that its lane runs. Reports about other gangs are ignored.
func TestReports_IgnoredForOtherGangs(t *testing.T) {
	w := readyWorld(t, 306, 2, 2)
	_, forgers := w.startGang(2, simSpec(8, 8))
	victim, keepers := w.startGang(2, simSpec(8, 8))
	w.wantIgnored(victim, forgedReports(forgers[0].id(), keepers[0].run))
	if l := w.core.lanes.Get(keepers[0].lane); l.State() != gang.LaneBusy {
		t.Errorf("the gang's lane is %s", l.State())
	}
}

// Reports about an earlier or later attempt do not affect the current one.
func TestReports_IgnoredForOtherAttempts(t *testing.T) {
	w := readyWorld(t, 308, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	for _, attempt := range []int{0, 2} {
		w.wantIgnored(id, forgedReports(keepers[0].id(), msg.Run{Gang: id, Attempt: attempt}))
	}
}

// A keeper, or an impostor, cannot end the leader's term by claiming to have seen a later one. The claim only costs
// its own gang an attempt, as many other false reports would.
func TestForgedTerm_DoesNotDeposeTheLeader(t *testing.T) {
	w := readyWorld(t, 309, 2, 2)
	now := w.core.cfg.Fence
	seal := w.core.cfg.SealKey.Seal(now).Seal // every node knows this seal
	for name, term := range map[string]gang.Sealed{
		"without a seal":                  {Fence: gang.Fence{Epoch: now.Epoch, Index: now.Index + 1}},
		"with the current term's seal":    {Fence: gang.Fence{Epoch: now.Epoch + 1, Index: now.Index}, Seal: seal},
		"with a seal from a guessed key":  gang.SealKey("guessed").Seal(gang.Fence{Epoch: now.Epoch + 1}),
		"with the highest possible epoch": {Fence: gang.Fence{Epoch: math.MaxUint64}, Seal: seal},
	} {
		t.Run(name, func(t *testing.T) {
			id, keepers := w.startGang(2, simSpec(8, 8))
			for range 3 {
				w.send(msg.KeeperAdmit{Keeper: keepers[0].id(), State: msg.KeeperBusy, Run: keepers[0].run, Term: term})
			}
			if raised, is := w.kv[gang.EpochKey]; is || w.core.cfg.Fence != now {
				t.Errorf("the epoch is %q, the term %v", raised, w.core.cfg.Fence)
			}
			w.wantSuccessInAttempt(id, 2)
		})
	}
}

// After a Consul restore, one keeper proves that there was a later term, which ends the current one. Replaying that
// proof ends no further term.
func TestConsulRestore_EndsOnlyOneTerm(t *testing.T) {
	w := readyWorld(t, 310, 2, 2)
	w.fence = 100
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	id, keepers := w.startGang(2, simSpec(8, 8))
	old := keepers[0].term
	w.fence = 0 // Consul's index starts over in new servers
	w.restart(2)
	w.until(2, "the next term", func() bool { return w.core.cfg.Fence.Epoch == 2 })
	now := w.core.cfg.Fence
	for range 3 {
		w.send(msg.KeeperAdmit{Keeper: keepers[0].id(), State: msg.KeeperBusy, Run: keepers[0].run, Term: old})
	}
	w.wantSuccessInAttempt(id, 1)
	if w.core.cfg.Fence != now {
		t.Errorf("the replayed seal started term %v, want term %v to continue", w.core.cfg.Fence, now)
	}
}

// forgedReports returns every kind of report that a keeper could send about a run that is not its own.
func forgedReports(keeper msg.Keeper, run msg.Run) []msg.Input {
	return []msg.Input{
		msg.KeeperResult{Keeper: keeper, Run: run, Artifact: &gang.Artifact{Key: "artifacts/forged", SHA256: "forged"}},
		msg.KeeperError{Keeper: keeper, Run: run, Class: "forged"},
		msg.KeeperRankExit{Keeper: keeper, Run: run},
		msg.KeeperSaved{Keeper: keeper, Run: run, Step: 7, Shards: []msg.Shard{{Key: "forged"}}},
		msg.KeeperMissed{Keeper: keeper, Run: run, Done: 1 << 30},
		msg.KeeperCommitted{Keeper: keeper, Run: run, Step: 7},
		msg.KeeperStage{Keeper: keeper, Run: run, Stage: "forged"},
		msg.KeeperStep{Keeper: keeper, Run: run, N: 9, RankStep: msg.RankStep{I: 9}},
		msg.KeeperAccepted{Keeper: keeper, Run: run, MasterPort: 1, OrdinaryProgram: true},
		msg.KeeperEnded{Keeper: keeper, Run: run, Outcome: msg.OutcomeSucceeded},
		msg.KeeperRefused{Keeper: keeper, Run: run},
	}
}

// wantIgnored checks that none of the reports changes the gang.
func (w *world) wantIgnored(id gang.ID, reports []msg.Input) {
	w.t.Helper()
	before := w.core.gangs.Get(id).Record()
	for _, in := range reports {
		w.send(in)
		if after := w.core.gangs.Get(id).Record(); !reflect.DeepEqual(after, before) {
			w.t.Fatalf("%T changes the gang to %+v", in, after)
		}
	}
}

// A node that authenticates with a token may only report on its own lanes and GPUs.
func TestNotOwned_ChecksLanesAndGPUs(t *testing.T) {
	w := readyWorld(t, 307, 2, 2)
	_, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	uuids := w.core.lanes.Get(k.lane).UUIDs()
	other := "client-0"
	if w.core.nodes.Name(k.node.id) == other {
		other = "client-1"
	}
	for _, c := range []struct {
		node  string
		lane  gang.LaneID
		uuids []string
		owned bool
	}{
		{k.node.id, k.lane, uuids, true},
		{w.core.nodes.Name(k.node.id), k.lane, uuids, true},
		{other, k.lane, nil, false},
		{other, "", uuids, false},
		{"client-9", "", uuids[:1], false},
		{other, "unknown", []string{"GPU-unknown"}, true},
	} {
		if why := w.core.View().NotOwned(c.node, c.lane, c.uuids); (why == "") != c.owned {
			t.Errorf("%s, lane %q, GPUs %v: %q", c.node, c.lane, c.uuids, why)
		}
	}

	// A new leader loads the lanes' records before Nomad has listed any node.
	next := NewCore(*w.core.cfg)
	lane := w.core.lanes.Get(k.lane).Record()
	next.Step(w.core.step.Now(), msg.Restored{Lanes: []*gang.Lane{&lane}})
	for node, owned := range map[string]bool{k.node.id: true, w.core.nodes.Name(k.node.id): true, other: false} {
		if why := next.View().NotOwned(node, k.lane, uuids); (why == "") != owned {
			t.Errorf("%s, before Nomad lists the node names: %q", node, why)
		}
	}
}

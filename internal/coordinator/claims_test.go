package coordinator

import (
	"math"
	"reflect"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// A keeper, or whoever took its place on its node, speaks for the gang that its lane runs. What
// it says of others changes nothing.
func TestAKeeperSpeaksForItsOwnGang(t *testing.T) {
	w := ready(t, 306, 2, 2)
	_, forgers := w.running(2, simSpec(8, 8))
	victim, keepers := w.running(2, simSpec(8, 8))
	w.ignores(victim, forged(forgers[0].id(), keepers[0].run))
	if l := w.core.lanes.Get(keepers[0].lane); l.State() != gang.LaneBusy {
		t.Errorf("its lane is %s", l.State())
	}
}

// What was said of an attempt that is over, or is none yet, is not taken for news of this one.
func TestReportsOfAnotherAttempt(t *testing.T) {
	w := ready(t, 308, 2, 2)
	id, keepers := w.running(2, simSpec(8, 8))
	for _, attempt := range []int{0, 2} {
		w.ignores(id, forged(keepers[0].id(), msg.Run{Gang: id, Attempt: attempt}))
	}
}

// A keeper, or whoever took its place, cannot end the leader's term by saying that there was
// a later one. It costs its own gang an attempt, as much else does that it can say.
func TestATermThatNeverWas(t *testing.T) {
	w := ready(t, 309, 2, 2)
	now := w.core.cfg.Fence
	told := w.core.cfg.SealKey.Seal(now).Seal // as all nodes are
	for name, term := range map[string]gang.Sealed{
		"without a seal":                 {Fence: gang.Fence{Epoch: now.Epoch, Index: now.Index + 1}},
		"with the seal of the present":   {Fence: gang.Fence{Epoch: now.Epoch + 1, Index: now.Index}, Seal: told},
		"with a seal of its own":         gang.SealKey("guessed").Seal(gang.Fence{Epoch: now.Epoch + 1}),
		"so late that no epoch is later": {Fence: gang.Fence{Epoch: math.MaxUint64}, Seal: told},
	} {
		t.Run(name, func(t *testing.T) {
			id, keepers := w.running(2, simSpec(8, 8))
			for range 3 {
				w.tell(msg.KeeperAdmit{Keeper: keepers[0].id(), State: msg.KeeperBusy, Run: keepers[0].run, Term: term})
			}
			if raised, is := w.kv[gang.EpochKey]; is || w.core.cfg.Fence != now {
				t.Errorf("the epoch is %q, the term %v", raised, w.core.cfg.Fence)
			}
			w.succeedsIn(id, 2)
		})
	}
}

// After a restore one keeper shows that there was a later term. Whoever says so again, and has
// all seals that nodes were ever told, ends no term any more.
func TestARestoreEndsOneTerm(t *testing.T) {
	w := ready(t, 310, 2, 2)
	w.fence = 100
	w.restart(2)
	w.until(2, "deciding", func() bool { return w.core.step.Deciding() })
	id, keepers := w.running(2, simSpec(8, 8))
	old := keepers[0].term
	w.fence = 0 // of new servers
	w.restart(2)
	w.until(2, "the next term", func() bool { return w.core.cfg.Fence.Epoch == 2 })
	now := w.core.cfg.Fence
	for range 3 {
		w.tell(msg.KeeperAdmit{Keeper: keepers[0].id(), State: msg.KeeperBusy, Run: keepers[0].run, Term: old})
	}
	w.succeedsIn(id, 1)
	if w.core.cfg.Fence != now {
		t.Errorf("term %v came after %v", w.core.cfg.Fence, now)
	}
}

// forged is all that a keeper can say of a run that is not its own.
func forged(as msg.Keeper, of msg.Run) []msg.Input {
	return []msg.Input{
		msg.KeeperResult{Keeper: as, Run: of, Artifact: &gang.Artifact{Key: "artifacts/forged", SHA256: "forged"}},
		msg.KeeperError{Keeper: as, Run: of, Class: "forged"},
		msg.KeeperRankExit{Keeper: as, Run: of},
		msg.KeeperSaved{Keeper: as, Run: of, Step: 7, Shards: []msg.Shard{{Key: "forged"}}},
		msg.KeeperMissed{Keeper: as, Run: of, Done: 1 << 30},
		msg.KeeperCommitted{Keeper: as, Run: of, Step: 7},
		msg.KeeperStage{Keeper: as, Run: of, Stage: "forged"},
		msg.KeeperStep{Keeper: as, Run: of, N: 9, RankStep: msg.RankStep{I: 9}},
		msg.KeeperAccepted{Keeper: as, Run: of, MasterPort: 1, Mute: true},
		msg.KeeperEnded{Keeper: as, Run: of, Outcome: msg.OutcomeSucceeded},
		msg.KeeperRefused{Keeper: as, Run: of},
	}
}

// ignores expects that nothing of what is said changes a gang.
func (w *world) ignores(id gang.ID, said []msg.Input) {
	w.t.Helper()
	before := w.core.gangs.Get(id).Record()
	for _, in := range said {
		w.tell(in)
		if after := w.core.gangs.Get(id).Record(); !reflect.DeepEqual(after, before) {
			w.t.Fatalf("%T changes the gang to %+v", in, after)
		}
	}
}

// A node that is known by its token is asked what it speaks for.
func TestANodeOwnsItsLanesAndGPUs(t *testing.T) {
	w := ready(t, 307, 2, 2)
	_, keepers := w.running(2, simSpec(8, 8))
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

	// The next leader has the lanes' records before Nomad tells it of any node.
	next := NewCore(*w.core.cfg)
	lane := w.core.lanes.Get(k.lane).Record()
	next.Step(w.core.step.Now(), msg.Restored{Lanes: []*gang.Lane{&lane}})
	for node, owned := range map[string]bool{k.node.id: true, w.core.nodes.Name(k.node.id): true, other: false} {
		if why := next.View().NotOwned(node, k.lane, uuids); (why == "") != owned {
			t.Errorf("%s, before Nomad tells what nodes are called: %q", node, why)
		}
	}
}

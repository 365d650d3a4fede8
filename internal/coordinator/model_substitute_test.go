package coordinator

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// failedSwitchWorld has a lane that ran version1 with version2 parked, and has just failed to load "typo".
func failedSwitchWorld(t *testing.T) parkWorld {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec("typo"))
	w.expectSwitch(g)
	g.rec.Held = true // so that its next attempt does not take the lane
	w.report(w.l, "typo", version2)
	w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: ClassBadModel})
	return w
}

func (w parkWorld) expectIdleWith(model string) {
	w.t.Helper()
	if r := w.l.rec; r.State != gang.LaneIdle || r.Model != model || r.Pins != fullDigest(model) || w.l.switching() {
		w.t.Fatalf("lane %+v\n%s", r, w.tail())
	}
}

func TestSwitchFailed_RecordFollowsSubstitute(t *testing.T) {
	w := failedSwitchWorld(t)
	w.finishSwitch(w.l, version2)
	w.expectIdleWith(version2)
	id := w.submit(modelSpec(version2))
	w.await(id, gang.Succeeded)
	if orders := taken[SwitchModel](w); len(orders) > 0 || w.core.gangs.get(id).rec.Members[0].Lane != w.l.rec.ID {
		t.Errorf("the lane was not reused as it was; switch orders: %+v", orders)
	}
}

func TestSwitchFailed_SubstituteCrossesTheNextSwitch(t *testing.T) {
	for _, model := range []string{version1, version2, "typo", "other"} {
		w := failedSwitchWorld(t)
		g := w.launch(modelSpec(model))
		w.expectSwitch(g)
		w.finishSwitch(w.l, version2)
		if model != version2 {
			w.expectStarted(false)
			w.finishSwitch(w.l, model, version2)
		}
		if w.await(g.rec.ID, gang.Succeeded); g.rec.Attempt != 1 || g.rec.Members[0].Lane != w.l.rec.ID {
			t.Errorf("%s: record %+v", model, g.rec)
		}
	}
}

func TestSwitchFailed_SubstituteOfAForgottenVersion(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec("typo"))
	w.cancel(g)
	w.report(w.l, "typo", version2)
	delete(w.core.gangs.versions, "v")
	w.cache(version2) // the lane has evicted version1, and so has the node
	w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: g.run(), Class: ClassBadModel})
	w.finishSwitch(w.l, version2)
	w.expectIdleWith(version2)
}

func TestSwitchFailed_ClosingForAnEarlierGangRequeuesTheNextOne(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	first := w.launch(modelSpec("typo"))
	w.cancel(first)
	g := w.launch(modelSpec("b"))
	g.firstInvalid = invalidStart{node: "other", attempt: 1} // a second one would fail the gang
	w.tell(KeeperSwitchFailed{Keeper: w.l.keeper(), Run: first.run(), Class: ClassBadModel, Closing: true})
	w.tell(KeeperClosed{Keeper: w.l.keeper(), NoProgram: true, Reason: "failed to switch to model typo"})
	w.expectFreshLane(g, failure.SwitchFailed)
	if why := g.rec.Attempts[0].Why; strings.Contains(why, "typo") {
		t.Errorf("the reason names another gang's model: %q", why)
	}
}

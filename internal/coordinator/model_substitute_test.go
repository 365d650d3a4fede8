package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// failedSwitchWorld returns a world whose lane ran version1 with version2 parked, and has just failed to load "typo".
func failedSwitchWorld(t *testing.T) parkWorld {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec("typo"))
	w.wantSwitch(g)
	w.core.queue.SetHeld(g, true, gang.ByTenant) // so that its next attempt does not take the lane
	w.reportParking(w.lane, "typo", version2)
	w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: msg.ClassBadModel})
	return w
}

func (w parkWorld) wantIdleWith(model string) {
	w.t.Helper()
	if r := w.lane.Record(); r.State != gang.LaneIdle || r.Model != model || r.Pins != fullDigest(model) || w.lane.SwitchingModel() {
		w.t.Fatalf("lane %+v\n%s", r, w.traceTail())
	}
}

func TestSwitchFailed_RecordFollowsSubstitute(t *testing.T) {
	w := failedSwitchWorld(t)
	w.finishSwitch(w.lane, version2)
	w.wantIdleWith(version2)
	id := w.submit(modelSpec(version2))
	w.await(id, gang.Succeeded)
	if orders := takeActions[msg.SwitchModel](w); len(orders) > 0 || w.core.gangs.Get(id).Members()[0].Lane != w.lane.ID() {
		t.Errorf("the lane was not reused as it was; switch orders: %+v", orders)
	}
}

func TestSwitchFailed_SubstituteCrossesTheNextSwitch(t *testing.T) {
	for _, model := range []string{version1, version2, "typo", "other"} {
		w := failedSwitchWorld(t)
		g := w.launch(modelSpec(model))
		w.wantSwitch(g)
		w.finishSwitch(w.lane, version2)
		if model != version2 {
			w.wantStarted(false)
			w.finishSwitch(w.lane, model, version2)
		}
		w.await(g.ID(), gang.Succeeded)
		if g.Attempt() != 1 || g.Members()[0].Lane != w.lane.ID() {
			t.Errorf("%s: record %+v", model, g.Record())
		}
	}
}

func TestSwitchFailed_SubstituteOfAForgottenVersion(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2)
	g := w.launch(modelSpec("typo"))
	w.cancel(g)
	w.reportParking(w.lane, "typo", version2)
	for i := range maxRequestedVersions { // newer versions displace version1
		spec := modelSpec("v@" + strings.Repeat(fmt.Sprintf("%x", 3+i), 12))
		rec := gangs.New(spec, w.core.gangs.NextSeq(w.now), w.now).Record()
		rec.State = gang.Cancelled
		w.core.gangs.Restore(&rec, &spec)
	}
	if w.core.gangs.VersionDigest(version1) != "" {
		t.Fatal("the table still has the digest of version1")
	}
	w.reportCached(version2) // the lane has evicted version1, and so has the node
	w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: g.Run(), Class: msg.ClassBadModel})
	w.finishSwitch(w.lane, version2)
	w.wantIdleWith(version2)
}

func TestSwitchFailed_ClosingForAnEarlierGangRequeuesTheNextOne(t *testing.T) {
	w := newParkWorld(t, modelSpec("a"))
	first := w.launch(modelSpec("typo"))
	w.cancel(first)
	g := w.launch(modelSpec("b"))
	w.core.gangs.RecordTemplateRejection(g, "other") // a second rejection would fail the gang
	w.send(msg.KeeperSwitchFailed{Keeper: w.lane.Keeper(), Run: first.Run(), Class: msg.ClassBadModel, Closing: true})
	w.send(msg.KeeperClosed{Keeper: w.lane.Keeper(), NoProgram: true, Reason: "failed to switch to model typo"})
	w.wantFreshLane(g, failure.SwitchFailed)
	if why := g.Attempts()[0].Why; strings.Contains(why, "typo") {
		t.Errorf("the reason names another gang's model: %q", why)
	}
}

package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Draining one of a gang's nodes frees its GPUs on all its nodes. The same decision must bring forward the gangs that
// wait for those GPUs, even if a plan holds other GPUs on that node.
func TestDrain_UpdatesReservationsInOneDecision(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	saves := &gang.Checkpoint{Cost: 5 * time.Second}
	background := func(id gang.ID, seq uint64, members int) Gang {
		g := testGang(id, seq, 4)
		g.Spec.Tier = "background"
		g.Spec.Checkpoint = saves
		g.Spec.GPUs = 4 * members
		return g
	}
	wide := background("wide", 1, 2)
	wide.Spec.Pinned = true
	other := testNode()
	other.ID = "other"
	e := newTestEngine(t, now, NodeSet{other}, Submit{wide}, Submit{background("left", 2, 1)}, Submit{background("right", 3, 1)})
	now = now.Add(time.Minute)
	later := testGang("later", 5, 4)
	later.Spec.Tier = "background"
	for _, ev := range []Event{Submit{testGang("preemptor", 4, 4)}, Submit{later}} {
		if _, err := e.Apply(ev, now); err != nil {
			t.Fatal(err)
		}
	}
	drained := other // the node without GPUs held for the preemptor
	if e.state.Queue.ByID["preemptor"].Plan.Holds[0].Timeline.Node.ID == other.ID {
		drained = testNode()
	}
	drained.Draining = true
	drained.Schedulable = false
	before := e.state.Queue.ByID["later"].Promise.Start
	out, err := e.Apply(NodeSet{drained}, now)
	if err != nil || !slices.ContainsFunc(out, func(d Decision) bool { s, stops := d.(Stop); return stops && s.ID == "wide" }) {
		t.Fatalf("decided %+v, %v", out, err)
	}
	if again, err := e.Apply(Tick{}, now); err != nil || len(again) > 0 {
		t.Errorf("the gang later had reserved a start at %s; a Tick after the drain returned %+v, %v, want no decisions", before, again, err)
	}
}

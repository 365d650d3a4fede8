package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// movingAfter runs a gang for the given time, and then triggers its move to faster GPUs. The returned function
// reports whether the gang is moving.
func movingAfter(t *testing.T, ran time.Duration) (*harness, func() bool) {
	h := newHarness(t, benchNode("slow", "l0"))
	rules := h.e.Rules()
	rules.Consolidate = true
	rules.Models = []Model{{Name: "m", Speed: map[string]float64{"B200": 2}}}
	h.apply(Reconfigure{rules})
	g := gangNeeding("train", "low", 8, gang.Need{}, 48*time.Hour)
	g.Spec.Model = "m"
	g.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: time.Second}
	h.submit(g)
	h.advance(ran)
	fast := benchNode("fast", "l0")
	for i := range fast.GPUs {
		fast.GPUs[i].Model = "B200"
	}
	h.apply(NodeSet{fast})
	moving := func() bool { return h.e.state.Runs.ByID["train"].Stop != nil || len(h.e.state.Plans.All) > 0 }
	h.advance(21 * time.Minute)
	if !moving() {
		t.Fatal("the gang was not moved after its minimum run")
	}
	return h, moving
}

func TestUnsaved_CancelsAMoveToFasterGPUs(t *testing.T) {
	h, moving := movingAfter(t, 0)
	h.apply(Unsaved{ID: "train", Attempt: 1})
	h.advance(20 * time.Minute)
	if moving() {
		t.Fatal("the move was not called off, or was repeated too early")
	}
	h.advance(10 * time.Minute)
	if !moving() {
		t.Error("the move was not tried again")
	}
}

func TestUnsaved_ExpiresAMinimumRunAfterTheNextCheckpoint(t *testing.T) {
	h, moving := movingAfter(t, 20*time.Hour)
	h.apply(Unsaved{ID: "train", Attempt: 1})
	h.apply(Saved{ID: "train", Attempt: 1, Done: 20 * time.Hour})
	h.advance(14 * time.Minute)
	if moving() {
		t.Fatal("the move was repeated too early")
	}
	h.advance(10 * time.Minute)
	if !moving() {
		t.Error("one failed save still protects a gang that has saved since")
	}
}

func TestUnsaved_KeepsADrainThatBeganDuringTheStop(t *testing.T) {
	h, _ := movingAfter(t, 0)
	node := benchNode("slow", "l0")
	node.Draining = true
	node.Schedulable = false
	h.apply(NodeSet{node})
	h.apply(Unsaved{ID: "train", Attempt: 1})
	if stop := h.e.state.Runs.ByID["train"].Stop; stop == nil || stop.Cause != Drained {
		t.Errorf("the gang on the draining node has the stop %+v, want one with the cause drained", stop)
	}
}

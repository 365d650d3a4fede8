package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// movingAfter runs a gang for the given time, and then triggers its move to faster GPUs.
func movingAfter(t *testing.T, ran time.Duration) (*harness, func() bool) {
	b := newHarness(t, benchNode("slow", "l0"))
	rules := b.e.Rules()
	rules.Consolidate = true
	rules.Models = []Model{{Name: "m", Speed: map[string]float64{"B200": 2}}}
	b.apply(Reconfigure{rules})
	g := gangNeeding("train", "low", 8, gang.Need{}, 48*time.Hour)
	g.Spec.Model = "m"
	g.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: time.Second}
	b.submit(g)
	b.advance(ran)
	fast := benchNode("fast", "l0")
	for i := range fast.GPUs {
		fast.GPUs[i].Model = "B200"
	}
	b.apply(NodeSet{fast})
	moving := func() bool { return b.e.state.Runs.ByID["train"].Stop != nil || len(b.e.state.Plans.All) > 0 }
	b.advance(21 * time.Minute)
	if !moving() {
		t.Fatal("the gang was not moved after its minimum run")
	}
	return b, moving
}

func TestUnsaved_CancelsAMoveToFasterGPUs(t *testing.T) {
	b, moving := movingAfter(t, 0)
	b.apply(Unsaved{ID: "train", Attempt: 1})
	b.advance(20 * time.Minute)
	if moving() {
		t.Fatal("the move was not called off, or was repeated too early")
	}
	b.advance(10 * time.Minute)
	if !moving() {
		t.Error("the move was not tried again")
	}
}

func TestUnsaved_ExpiresAMinimumRunAfterTheNextCheckpoint(t *testing.T) {
	b, moving := movingAfter(t, 20*time.Hour)
	b.apply(Unsaved{ID: "train", Attempt: 1})
	b.apply(Saved{ID: "train", Attempt: 1, Done: 20 * time.Hour})
	b.advance(14 * time.Minute)
	if moving() {
		t.Fatal("the move was repeated too early")
	}
	b.advance(10 * time.Minute)
	if !moving() {
		t.Error("one failed save still protects a gang that has saved since")
	}
}

func TestUnsaved_KeepsADrainThatBeganDuringTheStop(t *testing.T) {
	b, _ := movingAfter(t, 0)
	node := benchNode("slow", "l0")
	node.Draining = true
	node.Schedulable = false
	b.apply(NodeSet{node})
	b.apply(Unsaved{ID: "train", Attempt: 1})
	if stop := b.e.state.Runs.ByID["train"].Stop; stop == nil || stop.Cause != Drained {
		t.Errorf("the gang on the draining node has the order %+v", stop)
	}
}

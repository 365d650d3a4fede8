package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestUnsaved_CallsOffAMoveToFasterGPUs(t *testing.T) {
	b := newBout(t, benchNode("slow", "l0"))
	rules := b.e.Rules()
	rules.Consolidate, rules.Models = true, []Model{{Name: "m", Speed: map[string]float64{"B200": 2}}}
	b.apply(Reconfigure{rules})
	g := needing("train", "low", 8, gang.Need{}, 48*time.Hour)
	g.Spec.Model, g.Spec.Checkpoint = "m", &gang.Checkpoint{Every: time.Minute, Cost: time.Second}
	b.submit(g)
	fast := benchNode("fast", "l0")
	for i := range fast.GPUs {
		fast.GPUs[i].Model = "B200"
	}
	b.apply(NodeSet{fast})
	moving := func() bool { return b.e.runs.byID["train"].stop != nil || len(b.e.plans.all) > 0 }
	if b.pass(21 * time.Minute); !moving() {
		t.Fatal("the gang was not moved after its minimum run")
	}
	b.apply(Unsaved{ID: "train", Attempt: 1})
	if b.pass(20 * time.Minute); moving() {
		t.Fatal("the move was not called off, or was repeated too early")
	}
	if b.pass(10 * time.Minute); !moving() {
		t.Error("the move was not tried again")
	}
}

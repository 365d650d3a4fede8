package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Best fit leads narrow gangs of a higher tier to the node that empties for a wide
// one. Once that one keeps its place they go elsewhere, for as long as they can.
func TestWhoIsAheadLeavesRoomForOneThatKeepsItsPlace(t *testing.T) {
	b := newBout(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l0"))
	b.submit(needing("short", "low", 5, gang.Need{}, time.Hour))
	b.submitOf("", "full", 1, time.Hour)
	b.submit(needing("long", "low", 4, gang.Need{}, 3*time.Hour))
	b.submitOf("", "wide", 2, time.Hour) // it should have n-0 and n-1 in an hour

	for _, one := range []struct {
		id    string
		gpus  int
		after time.Duration
		node  string
		why   string
	}{
		{"first", 1, 0, "n-0", "the wide gang has not waited for long"},
		{"second", 1, tuning.keepPosition, "n-2", "it keeps its place"},
		{"third", 3, 0, "n-2", "there is room for it yet"},
		{"fourth", 1, 0, "n-0", "there is no other room"},
	} {
		b.pass(one.after)
		b.submit(needing(one.id, "high", one.gpus, gang.Need{}, 2*time.Hour))
		if _, at := b.start(gang.ID(one.id)); len(at) != 1 || at[0].Node != one.node {
			t.Errorf("%s starts on %v, want %s: %s", one.id, at, one.node, one.why)
		}
	}
}

// A node that is gone, of those that the wide gang was to have, takes no room from who
// goes elsewhere.
func TestWhoIsAheadLeavesRoomWhenANodeIsGone(t *testing.T) {
	b := newBout(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l0"), benchNode("n-3", "l0"))
	b.submit(needing("short", "low", 5, gang.Need{}, time.Hour))
	b.submitOf("", "full", 1, time.Hour)
	b.submit(needing("long", "low", 4, gang.Need{}, 3*time.Hour))
	b.submitOf("", "longer", 1, 3*time.Hour)
	b.submitOf("", "wide", 2, time.Hour) // it should have n-0 and n-1 in an hour
	b.pass(tuning.keepPosition)
	first := needing("first", "high", 1, gang.Need{}, 2*time.Hour)
	b.apply(Together{Release{Seat{ID: "full", Attempt: 1}}, NodeGone{"n-1"}, Submit{first}})
	if _, at := b.start("first"); len(at) != 1 || at[0].Node != "n-2" {
		t.Errorf("it starts on %v", at)
	}
}

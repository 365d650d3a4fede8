package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestSweepDeletesOnlyTheLateShardsOfEndedGangs(t *testing.T) {
	w := ready(t, 92, 1, 1)
	id, _ := w.running(1, saver("production", 8, 8))
	w.until(1, "a checkpoint", func() bool { return len(w.core.gangs.Get(id).Saved()) > 0 })
	const unknown gang.ID = "unknown-00000000"
	late := []gang.Saved{{Attempt: 1, Step: 1}}
	w.saved[unknown] = late
	listed := msg.CheckpointsListed{Gangs: []gang.ID{unknown, id}}

	w.tell(listed)
	w.steps(id, 2)
	if n := w.counts["msg.SavedDropped"]; n > 0 {
		t.Fatalf("%d deletions while the gang runs", n)
	}

	w.tell(msg.CancelRequest{ID: id, Reply: 900})
	w.until(1, "the first deletion", func() bool { return !w.core.gangs.Get(id).Saves() })
	w.saved[id] = late
	w.tell(listed)
	w.until(1, "the deletion of the late shard", func() bool { return w.saved[id] == nil })
	if w.saved[unknown] == nil {
		t.Error("the checkpoints of an unknown gang were deleted")
	}
}

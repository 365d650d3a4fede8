package coordinator

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestBulkCancellation_WaitsForTheArchive(t *testing.T) {
	const count = maxArchiving + 100
	w := twoFinishedWorld(t, 10)
	core := w.core
	now := w.now
	core.cfg.MaxQueue = 2 * count
	for range count / gangs.MaxSpecs {
		core.Step(now, msg.SubmitRequest{Specs: slices.Repeat([]gang.Spec{simSpec(8, 8)}, gangs.MaxSpecs)})
	}
	var inputs []msg.Input
	for _, g := range slices.Backward(core.gangs.All()) {
		if g.State() == gang.Queued {
			inputs = append(inputs, msg.CancelRequest{ID: g.ID()})
		}
	}
	cancelled := len(inputs)
	archived := 0
	for len(inputs) > 0 {
		out := core.Step(now, append(inputs, msg.Tick{})...)
		inputs = nil
		now = now.Add(keptInterval)
		for _, a := range out.Actions {
			switch a := a.(type) {
			case msg.Fault:
				t.Fatal(a.Err)
			case msg.ArchiveGang:
				inputs = append(inputs, msg.GangArchived{Gang: a.Gang.ID})
				archived++
			}
		}
	}
	if cancelled <= maxArchiving || archived != cancelled-w.maxFinished {
		t.Errorf("%d of %d cancelled gangs were archived", archived, cancelled)
	}
}

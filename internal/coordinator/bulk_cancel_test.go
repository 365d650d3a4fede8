package coordinator

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestBulkCancellationWaitsForTheArchive(t *testing.T) {
	const count = maxLeaving + 100
	w := keepsTwo(t, 10)
	core, now := w.core, w.now
	core.cfg.MaxQueue = 2 * count
	for range count / MaxSpecs {
		core.Step(now, SubmitRequest{Specs: slices.Repeat([]gang.Spec{simSpec(8, 8)}, MaxSpecs)})
	}
	var inputs []Input
	for _, g := range slices.Backward(core.gangs.all()) {
		if g.rec.State == gang.Queued {
			inputs = append(inputs, CancelRequest{ID: g.rec.ID})
		}
	}
	cancelled, archived := len(inputs), 0
	for len(inputs) > 0 {
		out := core.Step(now, append(inputs, Tick{})...)
		inputs, now = nil, now.Add(keptInterval)
		for _, a := range out.Actions {
			switch a := a.(type) {
			case Fault:
				t.Fatal(a.Err)
			case ArchiveGang:
				inputs, archived = append(inputs, GangArchived{Gang: a.Gang.ID}), archived+1
			}
		}
	}
	if cancelled <= maxLeaving || archived != cancelled-w.maxFinished {
		t.Errorf("%d of %d cancelled gangs were archived", archived, cancelled)
	}
}

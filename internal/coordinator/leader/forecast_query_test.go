package leader

import (
	"context"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestForecastQuery_NewcomerFollowsTheQueue(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		accepted, err := h.loop.Submit(ctx, slices.Repeat([]gang.Spec{simSpec(8, 8)}, 40))
		if err != nil {
			t.Fatal(err)
		}
		id := accepted[39].ID
		got, err := h.loop.ForecastGangs(ctx, ganginfo.ForecastQuery{Gangs: []gang.ID{id, "unknown"}, Specs: []gang.Spec{simSpec(8, 8)}})
		if err != nil || len(got.Gangs) != 1 || len(got.Specs) != 1 {
			t.Fatalf("%+v, %v", got, err)
		}
		last := got.Gangs[id]
		next := got.Specs[0]
		if last.Ready == 0 || next.Position != last.Position+1 || len(next.Ready) == 0 || next.Ready[0] < last.Ready {
			t.Errorf("the new gang's forecast is %+v, want it right after the last queued gang's %+v", next, last)
		}
	})
}

package leader

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
)

func TestForecaster_ReachesTheEndOfTheQueue(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		accepted, err := h.loop.Submit(ctx, slices.Repeat([]gang.Spec{simSpec(8, 8)}, 40))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * tickEvery) // virtual time
		if o, err := h.loop.Explain(ctx, accepted[39].ID); err != nil || o.Starts == 0 || o.Ends <= o.Starts {
			t.Errorf("%+v, %v", o, err)
		}
	})
}

func TestForecastPace_BoundsTheDutyCycle(t *testing.T) {
	for _, need := range []view.ForecastNeed{view.ForecastStale, view.ForecastMissing} {
		for _, cost := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 2 * time.Second} {
			var pace forecastPace
			var spent time.Duration
			begin := time.Unix(0, 0)
			for now := begin; now.Sub(begin) < time.Hour; now = now.Add(tickEvery) {
				if least, ok := pace.threshold(now); ok && need >= least {
					pace.lastStart = now
					spent += cost
					pace.charge(cost)
				}
			}
			if spent == 0 || spent > (time.Hour+forecastAdvance)/forecastSpacing+cost {
				t.Errorf("need %d, cost %s: spent %s in an hour", need, cost, spent)
			}
		}
	}
}

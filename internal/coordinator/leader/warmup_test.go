package leader

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
)

func TestDeclare_SubmitsAndWithdrawsWarmups(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		spec, refused := simSpec(8, 8), simSpec(8, 8)
		spec.Model = "ddim@aaaa"
		refused.Model = "wan@bbbb"
		refused.Tier = "missing"
		declare := func(targets ...catalog.WarmTarget) {
			if err := h.loop.Declare(ctx, catalog.Declaration{Warming: targets}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second) // virtual time
		}
		declare(catalog.WarmTarget{Spec: spec, Lanes: 3}, catalog.WarmTarget{Spec: refused, Lanes: 1})
		if got, err := h.loop.Warmth(ctx, spec.Model); got != (catalog.Warmth{Pending: 3}) || err != nil {
			t.Errorf("lanes %+v, error %v; want 3 pending", got, err)
		}
		if got, err := h.loop.Warmth(ctx, refused.Model); !strings.Contains(got.Failure, "missing") {
			t.Errorf("lanes %+v, error %v; want the refusal", got, err)
		}
		declare(catalog.WarmTarget{Spec: spec, Lanes: 2})
		if got, err := h.loop.Warmth(ctx, spec.Model); got != (catalog.Warmth{Pending: 2}) || err != nil {
			t.Errorf("lanes %+v, error %v; want 2 pending", got, err)
		}
	}, func(cfg *LoopConfig) { cfg.Core.LaneIdle = time.Minute })
}

package leader

import (
	"context"
	"sync"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// fixedVersion resolves every model to one version.
type fixedVersion string

func (v fixedVersion) Pin(_ context.Context, spec *gang.Spec, _ string) (func(), error) {
	spec.Model = string(v)
	return func() {}, nil
}

func (v fixedVersion) Peek(_ context.Context, spec *gang.Spec, _ string) error {
	spec.Model = string(v)
	spec.Pins = gang.Pins{{Digest: "aaaa"}}
	return nil
}

func TestPlan_RunsConcurrentlyWithSubmissions(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				if _, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); err != nil {
					t.Error(err)
				}
				if _, err := h.loop.Plan(ctx, []gang.Spec{simSpec(64, 8)}); err == nil {
					t.Error("an oversized gang was planned")
				}
				if p, err := h.loop.Plan(ctx, []gang.Spec{simSpec(8, 8)}); err != nil || p.Gangs[0].Starts <= p.At || !p.Gangs[0].Downloads {
					t.Errorf("%+v, %v", p, err)
				}
			})
		}
		callers.Wait()
		if _, total, err := h.loop.Gangs(ctx, ganginfo.Selection{}); total != 4 || err != nil {
			t.Errorf("%d gangs exist: %v", total, err)
		}
	}, func(cfg *LoopConfig) { cfg.Pinner = fixedVersion("ddim@aaaa") })
}

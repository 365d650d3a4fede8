package leader

import (
	"context"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// fixedVersion resolves every model to one version.
type fixedVersion string

func (v fixedVersion) Pin(_ context.Context, spec *gang.Spec, _ string) (func(), error) {
	spec.Model = string(v)
	return func() {}, nil
}

func TestWarmCountsTheVersionThatANameResolvesTo(t *testing.T) {
	const version = "ddim@aaaa"
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		for range 3 {
			if ready, err := b.loop.Warm(ctx, simSpec(8, 8), 2); ready != 0 || err != nil {
				t.Errorf("Warm = %d, %v", ready, err)
			}
		}
		got, err := ask(ctx, b.loop, func(v coordinator.View) coordinator.Warmth { return v.Warmth(version) })
		if got != (coordinator.Warmth{Pending: 2}) || err != nil {
			t.Errorf("lanes %+v, error %v; want 2 pending", got, err)
		}
	}, func(cfg *LoopConfig) { cfg.Pinner, cfg.Core.LaneIdle = fixedVersion(version), time.Minute })
}

func TestCancelWarmupsSparesOtherGangs(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		rejected, current := simSpec(8, 8), simSpec(8, 8)
		rejected.Model, current.Model = "ddim@aaaa", "ddim@bbbb"
		if _, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); err != nil { // fills the only node
			t.Fatal(err)
		}
		gangs, err := b.loop.Submit(ctx, []gang.Spec{rejected.WarmupSpec(), rejected, current.WarmupSpec()})
		if err == nil {
			err = b.loop.CancelWarmups(ctx, rejected.Model)
		}
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []gang.State{gang.Cancelled, gang.Queued, gang.Queued} {
			if got, err := b.loop.Gang(ctx, gangs[i].ID); err != nil || got.State != want {
				t.Errorf("gang %d is %s (%v), want %s", i, got.State, err, want)
			}
		}
	})
}

package leader

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestSubmit_AppliesTemplateDefaults(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		own := simSpec(1, 1)
		own.Estimate = time.Minute
		specs := []gang.Spec{simSpec(1, 1), own}
		statuses, err := h.loop.Submit(ctx, specs)
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []time.Duration{90 * time.Second, time.Minute} {
			spec, err := gang.DecodeSpec("", h.kv[gang.SpecKey(statuses[i].ID)])
			if err != nil || spec.Estimate != want || statuses[i].Spec.Estimate != want {
				t.Errorf("gang %d has the estimate %s, and %s in the store, want %s (%v)", i, statuses[i].Spec.Estimate, spec.Estimate, want, err)
			}
			if spec.ReadyTimeout != 10*time.Minute {
				t.Errorf("gang %d has the stored ready timeout %s, want 10m", i, spec.ReadyTimeout)
			}
		}
		if specs[0].Estimate != 0 {
			t.Error("the caller's specification was changed")
		}
	})
}

func TestLanes_AreOpenedFromTheTemplateThatWasChecked(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() { h.openErr = fmt.Errorf("open lane: %w", msg.ErrTemplateVersion) })
		if _, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(tickEvery + lingerTime + 2*commitEvery) // the retry waits until the next tick has read the template again
		synctest.Wait()
		h.withLock(func() {
			// The retry does not ask for the version that is gone.
			if len(h.opened) != 2 || h.opened[0].TemplateVersion != 7 || h.opened[1].TemplateVersion != 0 {
				t.Errorf("opened %+v", h.opened)
			}
		})
	})
}

package leader

import (
	"context"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestSubmit_IsReplayedAfterFailover(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		submit := func(key, digest string) ([]ganginfo.Status, error) {
			spec := simSpec(8, 8)
			spec.Submission = &gang.Submission{Key: key, Digest: digest}
			return h.loop.Submit(ctx, []gang.Spec{spec, spec})
		}
		first, err := submit("k", "d")
		if err != nil {
			t.Fatal(err)
		}
		h.loseLock()
		h.waitForNextTerm(t, ctx)
		for _, templateErr := range []error{nil, msg.ErrTemplate} {
			h.withLock(func() { h.templateErr = templateErr })
			again, err := submit("k", "d")
			if err != nil || len(again) != 2 || again[0].ID != first[0].ID || again[1].ID != first[1].ID {
				t.Errorf("retry with template error %v: %+v, %v", templateErr, again, err)
			}
		}
		if _, err := submit("k", "other"); !errors.Is(err, gang.ErrKeyReused) {
			t.Errorf("reused key: %v", err)
		}
		if _, err := submit("new", "d"); !errors.As(err, new(*gang.RefusedError)) {
			t.Errorf("new key without a template: %v", err)
		}
		if _, total, err := h.loop.Gangs(ctx, ganginfo.Selection{Limit: 10}); err != nil || total != 2 {
			t.Errorf("%d gangs, error %v", total, err)
		}
	})
}

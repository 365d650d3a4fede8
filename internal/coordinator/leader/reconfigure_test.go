package leader

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestReconfigure_AppliesToThisTermAndTheNext(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		rules := h.loop.coreConfig().Rules
		rules.Tenants = []scheduler.Tenant{{Name: simSpec(8, 8).Tenant, MaxGPUs: 4}}
		h.loop.Reconfigure(msg.Reconfigure{Rules: rules, MaxQueue: 10, ReadyTimeout: time.Minute})
		for term := range 2 {
			var refused *gang.RefusedError
			if a := mustRespond(t, h.startSubmit(ctx)); !errors.As(a.err, &refused) || refused.Field != "gpus" {
				t.Errorf("term %d: a gang above the quota gets %v", term, a.err)
			}
			if term == 0 {
				h.loseLock()
				h.waitForNextTerm(t, ctx)
				h.waitUntilReady(t, ctx)
			}
		}
	})
}

package leader

import (
	"context"
	"errors"
	"maps"
	"time"

	gpucheck "github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const (
	requiredCheckEvery = 2 * time.Second
	refusedCheckDelay  = 20 * time.Second
)

// submitRequiredChecks submits a gang for each check that is due, until the term ends.
func (l *Loop) submitRequiredChecks(ctx context.Context) {
	if len(l.coreConfig().RequiredCheck.On) == 0 {
		return
	}
	tick := time.NewTicker(requiredCheckEvery)
	defer tick.Stop()
	refusedAt := make(map[string]time.Time) // when each node's check was last refused, keyed by node name
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		due, _ := readCore(ctx, l, coordinator.View.DueChecks) // fails only while the term starts or ends
		maps.DeleteFunc(refusedAt, func(_ string, at time.Time) bool { return time.Since(at) >= refusedCheckDelay })
		for _, d := range due {
			if _, recently := refusedAt[d.Node]; recently {
				continue
			}
			accepted, err := l.submitCheck(ctx, d)
			if err != nil {
				if ctx.Err() == nil {
					l.cfg.Log.Warn("failed to submit a required check; will retry", "node", d.Node, "error", err)
				}
				break
			}
			if !accepted {
				refusedAt[d.Node] = time.Now()
			}
		}
	}
}

// submitCheck submits the gang of a due check. It reports a refusal to the core, which shows it in the GPUs' status.
func (l *Loop) submitCheck(ctx context.Context, d msg.DueCheck) (accepted bool, err error) {
	cfg := l.coreConfig()
	spec := gpucheck.Required(cfg.RequiredCheck.Template, len(d.UUIDs))
	spec.Tenant = gang.WarmupTenant
	spec.Tier = cfg.Rules.Tiers[0].Name
	spec.Nodes = []string{d.Node}
	spec.Checks = d.UUIDs
	spec.Pinned = true
	_, refusal := l.Submit(ctx, []gang.Spec{spec})
	if !errors.As(refusal, new(*gang.RefusedError)) {
		return refusal == nil, refusal
	}
	_, err = l.request(ctx, func(reply int) msg.Input {
		return msg.CheckRefused{UUIDs: d.UUIDs, Why: refusal.Error(), Reply: reply}
	})
	return false, err
}

package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/fleet/weights"
)

// PrefetchWeights starts downloads and returns. They survive a failover once the nodes have their orders.
func (l *Loop) PrefetchWeights(ctx context.Context, p weights.Prefetch) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.PrefetchRequest{Prefetch: p, Reply: reply} })
	return err
}

// WeightsStatus says where a version is, and what uses it.
func (l *Loop) WeightsStatus(ctx context.Context, digest string) (weights.Status, error) {
	return ask(ctx, l, func(v coordinator.View) weights.Status { return v.Weights(digest) })
}

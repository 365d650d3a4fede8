package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// Usage reports charged GPU time.
func (l *Loop) Usage(ctx context.Context, q gang.UsageQuery) (gang.UsageReport, error) {
	snapshot, err := ask(ctx, l, coordinator.View.Usage)
	if err != nil {
		return gang.UsageReport{}, err
	}
	return snapshot.Report(q)
}

// Finished returns the finished gangs that are still in Consul.
func (l *Loop) Finished(ctx context.Context) ([]gang.Status, error) {
	return ask(ctx, l, coordinator.View.Finished)
}

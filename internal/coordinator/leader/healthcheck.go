package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// PassHealthCheck ends a quarantine, unless a later one has replaced it.
func (l *Loop) PassHealthCheck(ctx context.Context, q gang.Quarantine) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input {
		return coordinator.EndQuarantineRequest{GPU: q.UUID, CheckedSince: q.Since, Reply: reply}
	})
	return err
}

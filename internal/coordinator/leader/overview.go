package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// Overview summarizes all gangs. It occupies the loop in proportion to their number, so callers cache it.
func (l *Loop) Overview(ctx context.Context) (gang.Overview, error) {
	return ask(ctx, l, coordinator.View.Overview)
}

// Conditions lists the ongoing problems that only the leader can see.
func (l *Loop) Conditions(ctx context.Context) ([]gang.Condition, error) {
	return ask(ctx, l, coordinator.View.Conditions)
}

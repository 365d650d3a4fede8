package leader

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/retry"
)

const reconnectPoll = 100 * time.Millisecond

// Census returns the leader's inventory, or an error if this agent no longer holds the lock.
// After a failover it first waits, for a bounded time, until the nodes have reconnected.
func (l *Loop) Census(ctx context.Context) (coordinator.Census, error) {
	for {
		reconnecting, err := ask(ctx, l, coordinator.View.Reconnecting)
		if err != nil {
			return coordinator.Census{}, err
		}
		if !reconnecting {
			return ask(ctx, l, coordinator.View.Census)
		}
		if err := retry.Sleep(ctx, reconnectPoll); err != nil {
			return coordinator.Census{}, err
		}
	}
}

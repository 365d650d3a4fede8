package leader

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
)

// silenceQueryTimeout limits how long a stalled leader delays its step-down.
const silenceQueryTimeout = 500 * time.Millisecond

// HandleHeartbeatsStopped ends the term because no node sends heartbeats, unless all nodes were leaving their pools.
func (l *Loop) HandleHeartbeatsStopped() {
	ctx, cancel := context.WithTimeout(context.Background(), silenceQueryTimeout)
	defer cancel()
	if expected, err := readCore(ctx, l, coordinator.View.SilenceExpected); err != nil || !expected {
		l.HandOver("no heartbeats from any node: this agent may be partitioned from them")
	}
}

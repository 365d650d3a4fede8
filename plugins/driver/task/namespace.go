package task

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// leaderTimeout is as long as a keeper waits for its admission.
const leaderTimeout = 30 * time.Second

// laneNamespace is the Nomad namespace whose jobs may start keepers, as the leader has announced it.
type laneNamespace struct {
	name  atomic.Value // string
	once  sync.Once
	heard chan struct{}
}

func newLaneNamespace() *laneNamespace { return &laneNamespace{heard: make(chan struct{})} }

// learn takes "" from a leader of an earlier release, which lifts no restriction.
func (n *laneNamespace) learn(name string) {
	if name != "" {
		n.name.Store(name)
	}
	n.once.Do(func() { close(n.heard) })
}

// check refuses a task outside the namespace want, or if that is empty, outside the leader's.
func (n *laneNamespace) check(ctx context.Context, ofTask, want string) error {
	if want == "" && ofTask != "" {
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
		defer cancel()
		select {
		case <-n.heard:
			want, _ = n.name.Load().(string)
		case <-ctx.Done():
			return fmt.Errorf("this node has not reached gangd's leader, which must confirm the lane's namespace; see the Nomad client's log: %w", ctx.Err())
		}
	}
	if want != "" && ofTask != want {
		return fmt.Errorf("lanes run only in the namespace %q (lane_namespace): to submit a gang, set gpus in config", want)
	}
	return nil
}

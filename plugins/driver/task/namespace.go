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
	name      atomic.Value // holds a string
	once      sync.Once
	announced chan struct{}
}

func newLaneNamespace() *laneNamespace { return &laneNamespace{announced: make(chan struct{})} }

// set records the namespace that a leader has announced.
func (n *laneNamespace) set(name string) {
	n.name.Store(name)
	n.once.Do(func() { close(n.announced) })
}

// check refuses a task outside the leader's namespace.
func (n *laneNamespace) check(ctx context.Context, taskNamespace string) error {
	if taskNamespace == "" { // the task was not started by Nomad
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	select {
	case <-n.announced:
	case <-ctx.Done():
		return fmt.Errorf("this node has not reached gangd's leader, which must confirm the lane's namespace; see the Nomad client's log: %w", ctx.Err())
	}
	if want := n.name.Load().(string); taskNamespace != want {
		return fmt.Errorf("lanes run only in the namespace %q: to submit a gang, set gpus in config", want)
	}
	return nil
}

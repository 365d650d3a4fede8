package nomad

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// reconcileInterval limits how long resources stay counted as used after a missed event.
	reconcileInterval = time.Minute
	// nodeListsPerInterval is how often nodes are listed per reconcileInterval. Their list is much smaller than that
	// of allocations.
	nodeListsPerInterval = 4
	// purgeDelay is the time from a job's deregistration to the next list of allocations. It lets a burst of
	// deregistered jobs share one request.
	purgeDelay = 3 * time.Second

	typeJobDeregistered = "JobDeregistered"
)

// reconciler lists the allocations of other jobs again, periodically and after a
// job is deregistered: recent Nomad versions delete the allocations of a purged
// job without an event. It lists in the background, so lane events do not wait.
type reconciler struct {
	client *Client
	timer  *time.Timer
	due    time.Time
	result chan foreignList // nil unless a list is in progress
}

type foreignList struct {
	usage *foreignUsage
	index uint64
	err   error
}

func newReconciler(c *Client) *reconciler {
	return &reconciler{client: c, timer: time.NewTimer(c.reconcileEvery), due: time.Now().Add(c.reconcileEvery)}
}

func (r *reconciler) schedule(after time.Duration) {
	r.due = time.Now().Add(after)
	r.timer.Reset(after)
}

// observe schedules the next list sooner if a job other than a lane was deregistered.
func (r *reconciler) observe(b batch) {
	for _, e := range b.Events {
		if _, _, lane := LaneOf(e.Key); e.Type == typeJobDeregistered && !lane && time.Until(r.due) > purgeDelay {
			r.schedule(purgeDelay)
		}
	}
}

// unlessListing returns events, or nil while a list request is in progress. The list would overwrite the effect of
// events that were applied in the meantime.
func (r *reconciler) unlessListing(events <-chan batch) <-chan batch {
	if r.result != nil {
		return nil
	}
	return events
}

func (r *reconciler) start(ctx context.Context) {
	result := make(chan foreignList, 1)
	r.result = result
	go func() {
		usage, index, err := r.client.listForeign(ctx)
		result <- foreignList{usage, index, err}
	}()
}

// finish applies a list, and emits the nodes whose usage it corrects.
func (r *reconciler) finish(list foreignList, t *translator, emit func(Event)) {
	r.result = nil
	r.schedule(r.client.reconcileEvery)
	if list.err != nil {
		r.client.log.Warn("failed to reconcile the allocations of other jobs; will retry", "error", list.err)
		return
	}
	for _, n := range t.replaceForeign(list.usage, list.index) {
		emit(NodeChanged{n})
	}
}

// replaceForeign replaces the foreign usage with the result of a complete list, and returns the nodes whose usage changed.
func (t *translator) replaceForeign(usage *foreignUsage, index uint64) (changed []Node) {
	t.foreign = usage
	t.listed.foreign = index
	for _, id := range slices.Sorted(maps.Keys(t.withGPUs)) {
		n := t.withGPUs[id]
		used := usage.onNode(id)
		if old := n.Foreign; old.Occupied != used.Occupied || old.CPUMHz != used.CPUMHz || old.MemoryMiB != used.MemoryMiB || !maps.Equal(old.Devices, used.Devices) {
			n.Foreign = used
			t.withGPUs[id] = n
			changed = append(changed, n)
		}
	}
	return changed
}

// nodeList holds the nodes that were registered at a Raft index.
type nodeList struct {
	ids   []string
	index uint64
}

// pollNodes lists the nodes periodically until ctx ends. Nomad defines a
// NodeDeregistration event, but purges and garbage-collects nodes without sending it.
func (c *Client) pollNodes(ctx context.Context) <-chan nodeList {
	lists := make(chan nodeList)
	go func() {
		for retry.Sleep(ctx, c.reconcileEvery/nodeListsPerInterval) == nil {
			ids, index, err := c.nodeIDs(ctx)
			if err != nil {
				if ctx.Err() == nil {
					c.log.Warn("failed to reconcile nodes; will retry", "error", err)
				}
				continue
			}
			select {
			case lists <- nodeList{ids, index}:
			case <-ctx.Done():
			}
		}
	}()
	return lists
}

// unlistedNodes returns the known nodes that are missing from list, except those that are newer than the list.
func (t *translator) unlistedNodes(list nodeList) []string {
	missing := maps.Clone(t.nodes)
	for _, id := range list.ids {
		delete(missing, id)
	}
	maps.DeleteFunc(missing, func(_ string, modified uint64) bool { return modified > list.index })
	return slices.Sorted(maps.Keys(missing))
}

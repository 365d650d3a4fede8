package nomad

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/retry"
)

// batchQueueInterval is the time between two reads of a node pool's batch queue.
const batchQueueInterval = 3 * time.Second

// LanesQueued is an event that replaces the list of lanes that wait in the batch queue of one node pool.
type LanesQueued struct {
	Pool  string
	Lanes []gang.LaneID
	// BypassDenied is false if Nomad accepts jobs in the pool "all". A lane that is opened again then does not wait in
	// the queue.
	BypassDenied bool
}

func (LanesQueued) event() {}

// watchBatchQueues lists the queued lanes of each known pool periodically, until ctx ends. It sends a pool's first
// list, each list that has lanes, and the list after that.
func (c *Client) watchBatchQueues(ctx context.Context) <-chan LanesQueued {
	lists := make(chan LanesQueued)
	go func() {
		poller := newQueuePoller(c)
		reportedEmpty := make(map[string]bool)
		for ctx.Err() == nil {
			for _, pool := range c.knownPools() {
				list, err := poller.poll(ctx, pool)
				if err != nil {
					c.log.Debug("failed to list queued lanes; will retry", "error", err) // Watch itself logs an outage
					continue
				}
				if reportedEmpty[pool] && len(list.Lanes) == 0 {
					continue
				}
				select {
				case lists <- list:
					reportedEmpty[pool] = len(list.Lanes) == 0
				case <-ctx.Done():
				}
			}
			_ = retry.Sleep(ctx, batchQueueInterval) // the loop checks ctx
		}
	}()
	return lists
}

// queuePoller reads batch queues for one run of Watch.
//
// When an operator removes a queue, Nomad drops the evaluations in it, and their jobs stay pending (UpdateQueue in
// nomad/queues/batch_queue_manager.go). So the poller evaluates gangd's pending jobs when a queue disappears. It also
// does so at its first poll, because the queue may have disappeared while no leader was watching.
type queuePoller struct {
	client *Client
	// released holds the pools whose pending jobs were evaluated since they last had a queue.
	released map[string]bool
}

func newQueuePoller(c *Client) *queuePoller {
	return &queuePoller{client: c, released: make(map[string]bool)}
}

func (p *queuePoller) poll(ctx context.Context, pool string) (LanesQueued, error) {
	c := p.client
	list := LanesQueued{Pool: pool}
	queue, err := c.readBatchQueue(ctx, pool, 0)
	if err != nil {
		return list, err
	}
	c.queues.exists.Store(pool, queue.exists())
	if queue.Type == passthroughQueue && !p.released[pool] {
		if err := c.evaluatePendingJobs(ctx, pool); err != nil {
			return list, err
		}
	}
	p.released[pool] = queue.Type == passthroughQueue
	for _, job := range queue.Workloads {
		if _, lane, ok := LaneOf(job.JobID); ok && job.Namespace == c.namespace {
			list.Lanes = append(list.Lanes, lane)
		}
	}
	list.BypassDenied = len(list.Lanes) > 0 && c.tryBypass(ctx) != nil // in doubt, the lanes keep their place
	return list, nil
}

// evaluatePendingJobs requests an evaluation of each lane, health check and upload hold in pool that is not placed.
func (c *Client) evaluatePendingJobs(ctx context.Context, pool string) error {
	var pending []string
	filter := fmt.Sprintf(`Status == "pending" and NodePool == %q`, pool)
	_, err := listPages(ctx, api.QueryOptions{Filter: filter}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		for _, stub := range stubs {
			if isPinnedJob(stub.ID) {
				pending = append(pending, stub.ID)
			}
		}
		return meta, err
	})
	if err != nil {
		return fmt.Errorf("list pending jobs: %w", err)
	}
	for _, job := range pending {
		if err := c.evaluate(ctx, job); err != nil {
			return err
		}
	}
	return nil
}

func isPinnedJob(id string) bool {
	return strings.HasPrefix(id, gang.LanePrefix) || strings.HasPrefix(id, checkPrefix) || strings.HasPrefix(id, taskconfig.HoldJobPrefix)
}

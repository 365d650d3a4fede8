package nomad

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// Since Nomad 2.1, a node pool can have a batch queue. It releases one job at a time, and waits until that job is
// placed, so one job that does not fit holds all later ones (nomad/queues/runner/runner.go). gangd's jobs are pinned to
// a node whose resources gangd has already set aside, so they bypass the queue through the pool "all", which has none.
// Nomad Enterprise can deny that pool to a namespace. The jobs then wait in the queue, and Watch reports them.

// batchQueueInterval is the time between two reads of the batch queue of gangd's node pool.
const batchQueueInterval = 3 * time.Second

// LanesQueued is an event that replaces the list of lanes that wait in the batch queue of gangd's node pool.
type LanesQueued struct {
	Pool  string
	Lanes []gang.LaneID
	// BypassDenied is true if Nomad refuses jobs in the pool "all". Otherwise, a lane that is opened again does not
	// wait in the queue.
	BypassDenied bool
}

func (LanesQueued) event() {}

// batchQueueWire is the response of /v1/queue/jobs. Unlike the node pool itself, it can be read with the list-jobs
// capability.
type batchQueueWire struct {
	Type      string
	Workloads []struct{ Namespace, JobID string }
}

func (q batchQueueWire) exists() bool { return q.Type != "" && q.Type != "passthrough" }

// mayHaveQueue reports whether Nomad lets an operator configure a node pool. It does not for the built-in pools.
func mayHaveQueue(pool string) bool {
	return pool != "" && pool != api.NodePoolDefault && pool != api.NodePoolAll
}

// readBatchQueue reads a node pool's batch queue, with up to limit waiting jobs. A limit of 0 reads all of them.
func (c *Client) readBatchQueue(ctx context.Context, pool string, limit int32) (queue batchQueueWire, err error) {
	if !mayHaveQueue(pool) {
		return queue, nil
	}
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.Params = map[string]string{"node_pool": pool}
	opts.PerPage = limit
	_, err = c.api.Raw().Query("/v1/queue/jobs", &queue, opts)
	if err != nil && !isNotFound(err) { // Nomad before 2.1 has no such endpoint
		return queue, fmt.Errorf("read the batch queue of node pool %s: %w", pool, err)
	}
	return queue, nil
}

// registerPinned calls register to register a job that is pinned to a node. If the job's node pool has a batch queue,
// it moves the job to the pool "all", unless Nomad refuses that. Other jobs stay in their pool, whose scheduler
// settings then apply.
func (c *Client) registerPinned(ctx context.Context, job *api.Job, register func() error) error {
	pool := value(job.NodePool)
	// An unreadable queue must not keep the job from running. If a lane does end up in a queue, Watch reports it.
	if queue, _ := c.readBatchQueue(ctx, pool, 1); !queue.exists() {
		return register()
	}
	job.NodePool = new(api.NodePoolAll)
	if err := register(); !isRefusal(err) {
		return err
	}
	job.NodePool = &pool
	return register()
}

// isRefusal reports whether Nomad responded with an error. A denied node pool has no status code of its own.
func isRefusal(err error) bool { return errors.As(err, new(api.UnexpectedResponseError)) }

// bypassDenial returns Nomad's reason for refusing jobs in the pool "all", or "" if it accepts them. The request
// stores nothing, because it requires a modify index that no job has. Nomad validates the job before that index.
func (c *Client) bypassDenial(ctx context.Context) (string, error) {
	opts, cancel := writeOptions(ctx)
	defer cancel()
	_, _, err := c.api.Jobs().EnforceRegister(holdJob("probe", api.NodePoolAll), math.MaxInt64, opts)
	switch {
	case err == nil || strings.Contains(err.Error(), api.RegisterEnforceIndexErrPrefix):
		return "", nil
	case isRefusal(err):
		return strings.Join(strings.Fields(err.Error()), " "), nil
	}
	return "", fmt.Errorf("check whether the node pool all is allowed: %w", err)
}

// CheckBatchQueue returns a warning, in the format of CheckScheduler, if lanes must wait in a batch queue.
func (c *Client) CheckBatchQueue(ctx context.Context) (warnings []string, err error) {
	queue, err := c.readBatchQueue(ctx, c.pool, 1)
	if err != nil || !queue.exists() {
		return nil, err
	}
	denial, err := c.bypassDenial(ctx)
	if denial == "" {
		return nil, err
	}
	return []string{fmt.Sprintf("new lanes wait behind other jobs in the batch queue of node pool %[1]s, because Nomad refuses them in the pool all (%[2]s): "+
		"run `nomad namespace apply` to allow the pool all in namespace %[3]s, or `nomad node pool apply` to remove batch_queue from %[1]s",
		c.pool, denial, c.namespace)}, nil
}

// watchBatchQueue lists the queued lanes periodically, until ctx ends. It sends the first list, each list that has
// lanes, and the list after that.
func (c *Client) watchBatchQueue(ctx context.Context) <-chan LanesQueued {
	if !mayHaveQueue(c.pool) {
		return nil
	}
	lists := make(chan LanesQueued)
	go func() {
		for reportedEmpty := false; retry.Sleep(ctx, batchQueueInterval) == nil; {
			list, err := c.queuedLanes(ctx)
			if err != nil {
				c.log.Debug("failed to list queued lanes; will retry", "error", err) // Watch itself logs an outage
				continue
			}
			if reportedEmpty && len(list.Lanes) == 0 {
				continue
			}
			select {
			case lists <- list:
				reportedEmpty = len(list.Lanes) == 0
			case <-ctx.Done():
			}
		}
	}()
	return lists
}

func (c *Client) queuedLanes(ctx context.Context) (LanesQueued, error) {
	list := LanesQueued{Pool: c.pool}
	queue, err := c.readBatchQueue(ctx, c.pool, 0)
	if err != nil {
		return list, err
	}
	for _, job := range queue.Workloads {
		if _, lane, ok := LaneOf(job.JobID); ok && job.Namespace == c.namespace {
			list.Lanes = append(list.Lanes, lane)
		}
	}
	if len(list.Lanes) == 0 {
		return list, nil
	}
	denial, err := c.bypassDenial(ctx)
	list.BypassDenied = denial != ""
	return list, err
}

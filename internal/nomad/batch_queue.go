package nomad

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/nomad/api"
)

// Since Nomad 2.1, a node pool can have a batch queue. It releases one job at a time, and waits until that job is
// placed, so one job that does not fit holds all later ones (nomad/queues/runner/runner.go). gangd's jobs are pinned to
// a node whose resources gangd has already set aside, so they bypass the queue through the pool "all", which has none.
// Nomad Enterprise can deny that pool to a namespace. The jobs then wait in the queue, and Watch reports them.

// batchQueues is what a Client has learned about batch queues.
type batchQueues struct {
	// exists maps the name of a node pool to whether it had a queue at the last successful read.
	exists sync.Map
	// deniedJob is the last job that Nomad denied in the pool "all" but accepted in its own. It is nil if a later job
	// has bypassed a queue.
	deniedJob atomic.Pointer[api.Job]
}

// passthroughQueue is the queue type that Nomad 2.1 reports for a node pool without a queue.
const passthroughQueue = "passthrough"

// batchQueueWire is the response of /v1/queue/jobs. Unlike the node pool itself, it can be read with the list-jobs
// capability.
type batchQueueWire struct {
	Type      string
	Workloads []struct{ Namespace, JobID string }
}

func (q batchQueueWire) exists() bool { return q.Type != "" && q.Type != passthroughQueue }

// mayHaveQueue reports whether Nomad lets an operator configure a node pool. It does not for the built-in pools.
func mayHaveQueue(pool string) bool {
	return pool != "" && pool != api.NodePoolDefault && pool != api.NodePoolAll
}

// readBatchQueue reads a node pool's batch queue, with up to limit waiting jobs. A limit of 0 reads all of them.
func (c *Client) readBatchQueue(ctx context.Context, pool string, limit int32) (queue batchQueueWire, err error) {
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

// knownPools returns gangd's node pool, and the pools of the templates that it has used.
func (c *Client) knownPools() []string {
	pools := []string{c.pool}
	for pool := range c.queues.exists.Range {
		pools = append(pools, pool.(string))
	}
	slices.Sort(pools)
	return slices.DeleteFunc(slices.Compact(pools), func(pool string) bool { return !mayHaveQueue(pool) })
}

// hasBatchQueue reports whether a node pool had a batch queue when it was last read. Only the first use of a pool costs
// a request, because Watch polls it from then on.
func (c *Client) hasBatchQueue(ctx context.Context, pool string) (bool, error) {
	if !mayHaveQueue(pool) {
		return false, nil
	}
	if exists, known := c.queues.exists.Load(pool); known {
		return exists.(bool), nil
	}
	queue, err := c.readBatchQueue(ctx, pool, 1)
	if mayBeDenial(err) {
		return false, nil // servers that are being upgraded to 2.1 may not know the request, which must not stop lanes
	}
	if err != nil {
		return false, err
	}
	c.queues.exists.Store(pool, queue.exists())
	return queue.exists(), nil
}

// registerPinned calls register to register a job that is pinned to a node. If the job's node pool has a batch queue,
// it moves the job to the pool "all", unless Nomad denies that. Other jobs stay in their pool, whose scheduler
// settings then apply.
func (c *Client) registerPinned(ctx context.Context, job *api.Job, register func() error) error {
	pool := value(job.NodePool)
	queued, err := c.hasBatchQueue(ctx, pool)
	if err != nil {
		return err
	}
	if !queued {
		return register()
	}
	job.NodePool = new(api.NodePoolAll)
	err = register()
	if mayBeDenial(err) {
		// Unlike an outage, a denial repeats after Nomad's leader has answered another request.
		if _, err := c.readBatchQueue(ctx, pool, 1); err != nil {
			return err
		}
		err = register()
	}
	if err == nil {
		c.queues.deniedJob.Store(nil)
	}
	if !mayBeDenial(err) {
		return err
	}
	job.NodePool = &pool
	if err := register(); err != nil {
		return err
	}
	c.queues.deniedJob.Store(job)
	return nil
}

// mayBeDenial reports whether err is a response of Nomad other than a rate limit or a proxy's failure. A denied node
// pool has no status code of its own: like "No cluster leader", it is a 500.
func mayBeDenial(err error) bool {
	response, ok := errors.AsType[api.UnexpectedResponseError](err)
	return ok && response.StatusCode() != http.StatusTooManyRequests && response.StatusCode() <= http.StatusInternalServerError
}

// planInPool returns Nomad's warnings about job in the given pool, or its reason for refusing it. A plan stores
// nothing. Unlike a registration with a wrong modify index, it also runs Sentinel policies.
func (c *Client) planInPool(ctx context.Context, job api.Job, pool string) (warnings string, err error) {
	opts, cancel := writeOptions(ctx)
	defer cancel()
	job.NodePool = &pool
	plan, _, err := c.api.Jobs().Plan(&job, false, opts)
	if err != nil {
		return "", err
	}
	return plan.Warnings, nil
}

// tryBypass returns nil if Nomad would accept gangd's jobs in the pool "all". A Sentinel policy may deny only some
// jobs, so it tries the last one that was denied.
func (c *Client) tryBypass(ctx context.Context) error {
	job := cmp.Or(c.queues.deniedJob.Load(), holdJob("probe", api.NodePoolAll))
	_, err := c.planInPool(ctx, *job, api.NodePoolAll)
	return err
}

// bypassLosesMemoryMax reports whether Nomad honors memory_max in pool, but not in the pool "all". It compares the
// warnings of two plans, because gangd's token may not read a node pool.
func (c *Client) bypassLosesMemoryMax(ctx context.Context, pool string) bool {
	const ignored = "Memory oversubscription is not enabled" // nomad/job_endpoint_hooks.go
	job := holdJob("probe", pool)
	resources := job.TaskGroups[0].Tasks[0].Resources
	resources.MemoryMaxMB = new(*resources.MemoryMB + 1)
	inAll, _ := c.planInPool(ctx, *job, api.NodePoolAll) // a failed plan has no warnings
	inPool, err := c.planInPool(ctx, *job, pool)
	return err == nil && strings.Contains(inAll, ignored) && !strings.Contains(inPool, ignored)
}

// CheckBatchQueue returns a warning, in the format of CheckScheduler, for each batch queue that lanes must wait in, or
// whose bypass changes their memory limit.
func (c *Client) CheckBatchQueue(ctx context.Context) (warnings []string, err error) {
	for _, pool := range c.knownPools() {
		queue, err := c.readBatchQueue(ctx, pool, 1)
		if err != nil {
			return warnings, err
		}
		if !queue.exists() {
			continue
		}
		switch err := c.tryBypass(ctx); {
		case mayBeDenial(err):
			warnings = append(warnings, fmt.Sprintf(
				"new lanes wait behind other jobs in the batch queue of node pool %[1]s, because Nomad refuses them in the pool all (%[2]s): "+
					"run `nomad namespace apply` or `nomad sentinel apply` to allow the pool all in namespace %[3]s; "+
					"or remove batch_queue from %[1]s with `nomad node pool apply`, and then run `nomad job eval` for each waiting job that is not gangd's",
				pool, strings.Join(strings.Fields(err.Error()), " "), c.namespace))
		case err != nil:
			return warnings, fmt.Errorf("check whether the node pool all is allowed: %w", err)
		case c.bypassLosesMemoryMax(ctx, pool):
			warnings = append(warnings, fmt.Sprintf(
				"Nomad ignores the memory_max of lanes, because they bypass the batch queue of node pool %s, and only that pool enables memory oversubscription: "+
					"run `nomad operator scheduler set-config -memory-oversubscription=true`", pool))
		}
	}
	return warnings, nil
}

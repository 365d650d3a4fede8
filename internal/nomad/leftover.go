package nomad

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// Leftover is a lane's dispatched job that was stopped, but that Nomad will not garbage-collect. When a client
// disconnects, Nomad schedules an evaluation for laneLostAfter later. Stopping the job does not cancel this
// evaluation, so the job stays pending until it is due, even if the client returns.
type Leftover struct {
	Job  string
	Lane gang.LaneID
	// MayRun is true while the job's node is registered and has not reported the end of the allocation. A purge would
	// make Nomad count the allocation's GPUs as free.
	MayRun bool
}

// Leftovers lists the leftover jobs of the lanes for which wanted returns true. On error, it returns the jobs found so far.
func (c *Client) Leftovers(ctx context.Context, wanted func(gang.LaneID) bool) (found []Leftover, err error) {
	_, err = listPages(ctx, api.QueryOptions{Prefix: gang.LanePrefix, Filter: `Stop == true and Status == "pending"`}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		opts = new(api.QueryOptions).WithContext(opts.Context())
		for _, stub := range stubs {
			_, lane, ok := LaneOf(stub.ID)
			if !ok || !wanted(lane) {
				continue
			}
			evaluations, _, err := c.api.Jobs().Evaluations(stub.ID, opts)
			if err != nil && !isNotFound(err) {
				return nil, err
			}
			// The pending status is not enough, because every stopped job has it until Nomad has evaluated the stop.
			if slices.ContainsFunc(evaluations, awaitsLostAfter) {
				mayRun, err := c.mayRun(stub.ID, opts)
				if err != nil {
					return nil, err
				}
				found = append(found, Leftover{stub.ID, lane, mayRun})
			}
		}
		return meta, err
	})
	if err != nil {
		return found, fmt.Errorf("list stopped lane jobs: %w", err)
	}
	return found, nil
}

func awaitsLostAfter(e *api.Evaluation) bool {
	return e.Status == api.EvalStatusPending && e.TriggeredBy == "max-disconnect-timeout"
}

func (c *Client) mayRun(job string, opts *api.QueryOptions) (bool, error) {
	allocations, _, err := c.api.Jobs().Allocations(job, true, opts)
	for _, a := range allocations {
		if (Allocation{ClientStatus: a.ClientStatus}).Ended() {
			continue
		}
		if _, _, err := c.api.Nodes().Info(a.NodeID, opts); !isNotFound(err) {
			return true, err
		}
	}
	return false, err
}

// PurgeLeftover purges the job of a Leftover. It succeeds if the job does not exist.
func (c *Client) PurgeLeftover(ctx context.Context, job string) error {
	return c.deregister(ctx, job, true)
}

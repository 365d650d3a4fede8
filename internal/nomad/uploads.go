package nomad

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// HoldNode makes the Autoscaler and drains wait for a node, by running an allocation that ends when the node's
// uploads finish. It is a batch job, because Nomad's drainer does not notice the end of a sysbatch job.
func (c *Client) HoldNode(ctx context.Context, node string) error {
	job := holdJob(node, cmp.Or(c.pool, api.NodePoolAll))
	err := c.registerPinned(ctx, job, func() error {
		opts, cancel := writeOptions(ctx)
		defer cancel()
		_, _, err := c.api.Jobs().Register(job, opts)
		return err
	})
	if err != nil {
		return fmt.Errorf("register job %s: %w", *job.ID, err)
	}
	return nil
}

func holdJob(node, pool string) *api.Job {
	task := api.NewTask("await", Driver).SetConfig(taskconfig.AwaitUploads, true).
		Require(&api.Resources{CPU: new(1), MemoryMB: new(10)}).
		SetLogConfig(&api.LogConfig{Disabled: new(true), MaxFiles: new(1), MaxFileSizeMB: new(1)})
	return &api.Job{
		ID: new(taskconfig.HoldJobPrefix + node), Type: new(api.JobTypeBatch), NodePool: &pool,
		Meta:        map[string]string{"submitted": time.Now().Format(time.RFC3339Nano)}, // the time changes the job, which would otherwise not run again
		Constraints: []*api.Constraint{api.NewConstraint("${node.unique.id}", "=", node)},
		TaskGroups:  []*api.TaskGroup{api.NewTaskGroup("uploads", 1).RequireDisk(&api.EphemeralDisk{SizeMB: new(10)}).AddTask(task)},
	}
}

// PurgeEndedHolds purges the jobs of HoldNode that were submitted before the given time and are not running. A job
// whose node has disappeared would otherwise stay pending forever.
func (c *Client) PurgeEndedHolds(ctx context.Context, before time.Time) error {
	var ended []string
	_, err := listPages(ctx, api.QueryOptions{Prefix: taskconfig.HoldJobPrefix}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		for _, stub := range stubs {
			if stub.Status != "running" && stub.SubmitTime < before.UnixNano() {
				ended = append(ended, stub.ID)
			}
		}
		return meta, err
	})
	for _, job := range ended {
		err = errors.Join(err, c.deregister(ctx, job, true))
	}
	return err
}

// isStoppedHold reports whether w is an allocation of HoldNode that is being stopped. The Autoscaler ignores such an
// allocation, so it must be replaced.
func (w *foreignWire) isStoppedHold() bool {
	return strings.HasPrefix(w.JobID, taskconfig.HoldJobPrefix) && w.DesiredStatus != api.AllocDesiredStatusRun
}

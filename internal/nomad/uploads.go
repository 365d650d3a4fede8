package nomad

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// HoldNode keeps the Autoscaler from selecting a node, with an allocation that ends with the node's uploads.
// Unlike a batch job, a sysbatch job is not left pending if its node disappears, so Nomad collects it.
func (c *Client) HoldNode(ctx context.Context, node string) error {
	task := api.NewTask("await", Driver).SetConfig(taskconfig.AwaitUploads, true).
		Require(&api.Resources{CPU: new(1), MemoryMB: new(10)}).
		SetLogConfig(&api.LogConfig{Disabled: new(true), MaxFiles: new(1), MaxFileSizeMB: new(1)})
	job := &api.Job{
		ID: new(taskconfig.HoldJobPrefix + node), Type: new(api.JobTypeSysbatch), NodePool: new(cmp.Or(c.pool, api.NodePoolAll)),
		Meta:        map[string]string{"submitted": time.Now().Format(time.RFC3339Nano)}, // an unchanged job would not run again
		Constraints: []*api.Constraint{api.NewConstraint("${node.unique.id}", "=", node)},
		TaskGroups:  []*api.TaskGroup{api.NewTaskGroup("uploads", 1).RequireDisk(&api.EphemeralDisk{SizeMB: new(10)}).AddTask(task)},
	}
	opts, cancel := write(ctx)
	defer cancel()
	if _, _, err := c.api.Jobs().Register(job, opts); err != nil {
		return fmt.Errorf("register job %s: %w", *job.ID, err)
	}
	return nil
}

// isStoppedHold reports whether an allocation of HoldNode must be replaced. The Autoscaler ignores it.
func (w *foreignWire) isStoppedHold() bool {
	return strings.HasPrefix(w.JobID, taskconfig.HoldJobPrefix) && w.DesiredStatus != api.AllocDesiredStatusRun
}

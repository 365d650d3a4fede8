package task

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/handle"
)

var errHandleHasNoProcess = errors.New("the task stands for a gang, and has no process")

// taskBlock is a task's config block. It has the attributes of a lane, plus those of a handle or an uploadHold.
type taskBlock struct {
	taskconfig.Config
	Handle       map[string]any `codec:"handle"`
	AwaitUploads bool           `codec:"await_uploads"`
}

func handleSchema() *schema.Spec {
	fields := make(schema.Fields)
	for _, name := range taskconfig.HandleAttributes {
		fields[name] = schema.Attr(name, "any", false)
	}
	return schema.Object(fields)
}

func isHandle(config plugin.TaskConfig) bool {
	var block taskBlock
	return config.DriverConfig.Decode(&block) == nil && block.Handle[taskconfig.HandleMarker] != nil
}

// decodeLaneConfig decodes the config block of a task that is not a handle.
func decodeLaneConfig(config plugin.TaskConfig) (taskconfig.Config, error) {
	b := taskBlock{Config: taskconfig.Default()}
	if err := config.DriverConfig.Decode(&b); err != nil {
		return b.Config, err
	}
	for _, name := range taskconfig.HandleAttributes {
		if b.Handle[name] != nil {
			return b.Config, fmt.Errorf("%s is an attribute of a gang: set %s too, to submit one", name, taskconfig.HandleMarker)
		}
	}
	return b.Config, nil
}

func (d *Driver) newHandles() *handle.Set {
	client := link.NewHandleClient()
	run := func(ctx context.Context) {
		c := d.currentConfig()
		_ = client.Run(ctx, link.ClientConfig{Resolver: c.resolver(), Credentials: c.credentials(), Log: d.log}) // it fails only when ctx ends
	}
	return handle.NewSet(handle.Link{Run: run, Query: client.Query}, d.events.put, d.log)
}

func (d *Driver) startHandle(config plugin.TaskConfig) (plugin.Started, error) {
	now := time.Now()
	state, err := json.Marshal(driverState{Handle: true, StartedAt: now})
	if err != nil {
		return plugin.Started{}, err
	}
	return plugin.Started{Version: stateVersion, State: state}, d.handles.Start(config, d.currentConfig().StateDir, now)
}

// handleStats reports zero usage until the task ends. Nomad would otherwise keep retrying the request.
func handleStats(ctx context.Context, h virtualTask, report func(plugin.TaskUsage)) error {
	report(plugin.TaskUsage{At: time.Now(), Total: usageOf(0, 0, 0, 0)})
	_, err := h.Wait(ctx)
	return err
}

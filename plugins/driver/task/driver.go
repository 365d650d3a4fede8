// Package task is the Nomad task driver "gang". It starts a keeper for each task, reattaches to it after a restart,
// and relays Nomad's calls to it. It holds no durable state, since Nomad may stop or kill a plugin's process at any
// time.
package task

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config/removed"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/diskpressure"
	"github.com/gangd/gangd/plugins/driver/handle"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// Name is the driver's name in jobs.
const Name = "gang"

// Driver implements nomadplugin.DriverPlugin. It holds the node's configuration and the tasks that Nomad has started
// or recovered. Everything that must survive a restart is on the node's disk, or in the state that Nomad stores for
// each task.
type Driver struct {
	address     addressFinder
	version     string
	log         hclog.Logger
	events      *eventQueue
	handles     *handle.Set
	uploadHolds sync.Map // maps task IDs to *uploadHold
	selfCheck   *selfCheck
	disk        diskpressure.Monitor
	changed     chan struct{} // signals that the node's status message (NodeHello) must be sent again
	startOnce   sync.Once     // starts the background work; SetConfig must not, because Nomad also calls it to validate a configuration
	// uploaderRunning is true once the node's uploader runs.
	uploaderRunning atomic.Bool

	namespace *laneNamespace

	mu     sync.Mutex
	config nodeConfig
	tasks  map[string]*task
}

// New returns an unconfigured driver that reports the given version.
func New(version string, log hclog.Logger) *Driver {
	changed := make(chan struct{}, 1)
	check := &selfCheck{log: log, changed: changed}
	d := &Driver{version: version, log: log, selfCheck: check, changed: changed, events: newEventQueue(log), tasks: make(map[string]*task)}
	d.handles = d.newHandles()
	d.namespace = newLaneNamespace()
	return d
}

// Info implements nomadplugin.Plugin.
func (d *Driver) Info() plugin.Info { return plugin.Info{Name: Name, Version: d.version} }

// ConfigSchema implements nomadplugin.Plugin.
func (d *Driver) ConfigSchema() *schema.Spec { return nodeSchema }

// SetConfig implements nomadplugin.Plugin.
func (d *Driver) SetConfig(raw plugin.Config) error {
	c, err := decodeNodeConfig(raw)
	if err != nil {
		return fmt.Errorf("configuration of the plugin gangd-driver: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config = c
	return nil
}

// TaskConfigSchema implements nomadplugin.DriverPlugin.
func (d *Driver) TaskConfigSchema() *schema.Spec { return taskSchema }

// Fingerprint implements nomadplugin.DriverPlugin. The driver is healthy even if gangd is unreachable. That is safe,
// because no lane is admitted without gangd.
func (d *Driver) Fingerprint(ctx context.Context, report func(plugin.Fingerprint)) error {
	d.startOnce.Do(func() {
		c := d.currentConfig()
		if message := c.removedSettingsError(); message != "" {
			d.log.Error("ignoring a removed setting", "error", message)
		}
		d.recoverAllocDirs(c)
		go collectGarbage(c.StateDir, d.log)
		uploader := &spool.Uploader{StateDir: c.StateDir, Changed: func() { mailbox.Notify(d.changed) }, Log: d.log}
		uploader.OutageTimeout, _ = c.uploadOutageTimeout() // decodeNodeConfig has checked it
		d.uploaderRunning.Store(true)
		go uploader.Serve(context.WithoutCancel(ctx))
		go d.selfCheck.watch(context.WithoutCancel(ctx), c.StateDir)
		go d.heartbeat(context.WithoutCancel(ctx), c, uploader)
	})
	fingerprint := plugin.Fingerprint{
		Health: plugin.HealthHealthy, Description: "Healthy",
		Attributes: map[string]plugin.Attribute{
			"driver.gang":         plugin.BoolAttribute(true),
			"driver.gang.version": plugin.StringAttribute(d.version),
			"driver.gang.cgroup":  plugin.StringAttribute(cgroup.Detect().Mode()),

			taskconfig.PrivateNetworkAttribute: supportAttribute(process.CheckPrivateNetwork()),
			gang.ImagesAttribute:               supportAttribute(container.Check(d.currentConfig().WeightsDir, d.currentConfig().AllocDir)),
			gang.SIFAttribute:                  supportAttribute(container.CheckSIF()),
		},
	}
	for name, text := range probeKernel().attributes(d.currentConfig().AllowWeakIsolation) {
		fingerprint.Attributes[name] = plugin.StringAttribute(text)
	}
	if message := d.currentConfig().removedSettingsError(); message != "" {
		fingerprint.Attributes[removed.DriverAttribute] = plugin.StringAttribute(message)
	}
	return d.reportUploads(ctx, fingerprint, report)
}

// supportAttribute returns the attribute value "true", or the reason why the node lacks a feature.
func supportAttribute(err error) plugin.Attribute {
	if err != nil {
		return plugin.StringAttribute(err.Error())
	}
	return plugin.StringAttribute("true")
}

// TaskEvents implements nomadplugin.DriverPlugin.
func (d *Driver) TaskEvents(ctx context.Context, report func(plugin.TaskEvent)) error {
	return d.events.deliver(ctx, report)
}

func (d *Driver) currentConfig() nodeConfig {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config
}

func (d *Driver) find(id string) (*task, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.tasks[id]; t != nil {
		return t, nil
	}
	if d.handles.Find(id) != nil {
		return nil, errHandleHasNoProcess
	}
	return nil, fmt.Errorf("task %s: %w", id, plugin.ErrTaskNotFound)
}

// add registers a task, unless it is already registered.
func (d *Driver) add(t *task) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tasks[t.id] != nil {
		return
	}
	d.tasks[t.id] = t
	ctx, cancel := context.WithCancel(context.Background())
	t.stopFollowing = cancel
	go t.follow(ctx, d.events.put)
}

func (d *Driver) remove(t *task) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t.stopFollowing()
	delete(d.tasks, t.id)
}

// maxQueuedEvents limits the events that are queued until Nomad listens.
const maxQueuedEvents = 1000

// eventQueue holds task events until Nomad reads them. When it is full, it drops the oldest.
type eventQueue struct {
	log     hclog.Logger
	changed chan struct{}

	mu      sync.Mutex
	events  []plugin.TaskEvent
	dropped int // events dropped since the last take
}

func newEventQueue(log hclog.Logger) *eventQueue {
	return &eventQueue{log: log, changed: make(chan struct{}, 1)}
}

func (q *eventQueue) put(e plugin.TaskEvent) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.events = append(q.events, e)
	if len(q.events) > maxQueuedEvents {
		q.events = q.events[1:]
		q.dropped++
	}
	mailbox.Notify(q.changed)
}

// take removes and returns all events, and logs how many were dropped.
func (q *eventQueue) take() []plugin.TaskEvent {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped > 0 {
		q.log.Warn("dropped task events that Nomad did not read in time", "dropped", q.dropped, "kept", maxQueuedEvents)
	}
	events := q.events
	q.events = nil
	q.dropped = 0
	return events
}

func (q *eventQueue) deliver(ctx context.Context, report func(plugin.TaskEvent)) error {
	for {
		events := q.take()
		for _, e := range events {
			report(e)
		}
		if len(events) > 0 {
			continue
		}
		select {
		case <-q.changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

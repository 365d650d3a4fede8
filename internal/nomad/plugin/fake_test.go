package plugin_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// fakePlugin implements plugin.Plugin, for both fakeDevice and fakeDriver.
type fakePlugin struct {
	on bool
}

func (*fakePlugin) Info() plugin.Info { return plugin.Info{Name: "fake", Version: "1.2.3"} }

func (*fakePlugin) ConfigSchema() *schema.Spec {
	return schema.Object(schema.Fields{
		"on": schema.Default(schema.Attr("on", schema.Bool, false), schema.Literal("true")),
	})
}

func (f *fakePlugin) SetConfig(config plugin.Config) error {
	var settings struct {
		On bool `codec:"on"`
	}
	err := config.Decode(&settings)
	f.on = settings.On
	return err
}

// fakeDevice reports each of its inventories in turn, and then blocks.
type fakeDevice struct {
	fakePlugin
	inventory   [][]plugin.DeviceGroup
	reservation plugin.Reservation
	reserved    []string
	stats       []plugin.DeviceGroupStats
	interval    time.Duration
	err         error
}

func (d *fakeDevice) Fingerprint(ctx context.Context, report func([]plugin.DeviceGroup)) error {
	for _, inventory := range d.inventory {
		report(inventory)
	}
	<-ctx.Done()
	return ctx.Err()
}

func (d *fakeDevice) Reserve(_ context.Context, ids []string) (plugin.Reservation, error) {
	d.reserved = ids
	return d.reservation, d.err
}

func (d *fakeDevice) Stats(
	ctx context.Context, interval time.Duration, report func([]plugin.DeviceGroupStats),
) error {
	d.interval = interval
	report(d.stats)
	<-ctx.Done()
	return ctx.Err()
}

// fakeDriver returns preset results and records its calls.
type fakeDriver struct {
	fakePlugin
	started plugin.Started
	exit    plugin.ExitResult
	status  plugin.TaskStatus
	usage   plugin.TaskUsage
	err     error

	mu        sync.Mutex
	recorded  []string
	task      plugin.TaskConfig
	recovered plugin.TaskHandle
}

func (d *fakeDriver) record(format string, arguments ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recorded = append(d.recorded, fmt.Sprintf(format, arguments...))
}

func (d *fakeDriver) calls() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.recorded
}

func (*fakeDriver) TaskConfigSchema() *schema.Spec {
	return schema.Object(schema.Fields{"command": schema.Attr("command", schema.String, true)})
}

func (*fakeDriver) Fingerprint(ctx context.Context, report func(plugin.Fingerprint)) error {
	report(plugin.Fingerprint{
		Health: plugin.HealthHealthy, Description: "ready",
		Attributes: map[string]plugin.Attribute{"driver.gang.version": plugin.StringAttribute("1")},
	})
	<-ctx.Done()
	return ctx.Err()
}

func (d *fakeDriver) StartTask(_ context.Context, task plugin.TaskConfig) (plugin.Started, error) {
	d.record("start %s %q", task.ID, task.Name)
	d.task = task
	return d.started, d.err
}

func (d *fakeDriver) RecoverTask(_ context.Context, handle plugin.TaskHandle) error {
	d.recovered = handle
	return d.err
}

func (d *fakeDriver) WaitTask(_ context.Context, id string) (plugin.ExitResult, error) {
	d.record("wait %s", id)
	return d.exit, d.err
}

func (d *fakeDriver) StopTask(_ context.Context, id string, timeout time.Duration, signal string) error {
	d.record("stop %s %v %s", id, timeout, signal)
	return d.err
}

func (d *fakeDriver) DestroyTask(_ context.Context, id string, force bool) error {
	d.record("destroy %s %v", id, force)
	return d.err
}

func (d *fakeDriver) InspectTask(_ context.Context, id string) (plugin.TaskStatus, error) {
	d.record("inspect %s", id)
	return d.status, d.err
}

func (d *fakeDriver) TaskStats(
	_ context.Context, id string, interval time.Duration, report func(plugin.TaskUsage),
) error {
	d.record("stats %s %v", id, interval)
	report(d.usage)
	return d.err
}

func (d *fakeDriver) TaskEvents(ctx context.Context, report func(plugin.TaskEvent)) error {
	report(plugin.TaskEvent{
		TaskID: "id", AllocID: "alloc", TaskName: "task", At: time.Unix(5, 0), Message: "gang a runs",
		Annotations: map[string]string{"gang": "a"},
	})
	<-ctx.Done()
	return ctx.Err()
}

func (d *fakeDriver) SignalTask(_ context.Context, id, signal string) error {
	d.record("signal %s %s", id, signal)
	return d.err
}

func (d *fakeDriver) ExecTask(
	_ context.Context, id string, command []string, timeout time.Duration,
) (plugin.ExecResult, error) {
	d.record("exec %s %v %v", id, command, timeout)
	return plugin.ExecResult{
		Stdout: []byte("echo x"), Stderr: []byte("no error"), Exit: plugin.ExitResult{Code: 4},
	}, d.err
}

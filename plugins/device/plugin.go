package main

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/devfiles"
	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

const (
	pluginName = "gangd-device"
)

// reporter reports the node's GPUs to gangd. Report is called with the whole inventory at startup and after each
// change, and must not block.
type reporter interface{ Report(gpu.Inventory) }

// devicePlugin implements Nomad's device plugin API. It only stores its configuration until Nomad first requests the
// GPUs, because agents also start the plugin just to read its name or to validate a configuration.
type devicePlugin struct {
	// lifetime limits the background work that continues between Nomad's calls. In a real plugin, it lasts as long as
	// the process.
	lifetime    context.Context
	log         hclog.Logger
	newReporter func(context.Context, config, hclog.Logger) reporter

	mu     sync.Mutex
	config *config
	node   *node
}

func newPlugin(lifetime context.Context, log hclog.Logger, newReporter func(context.Context, config, hclog.Logger) reporter) *devicePlugin {
	return &devicePlugin{lifetime: lifetime, log: log, newReporter: newReporter}
}

func (p *devicePlugin) Info() plugin.Info {
	return plugin.Info{Name: pluginName, Version: version}
}

func (p *devicePlugin) ConfigSchema() *schema.Spec { return configSchema() }

func (p *devicePlugin) SetConfig(encoded plugin.Config) error {
	c, err := decodeConfig(encoded)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.node != nil && !reflect.DeepEqual(*p.config, c) {
		return errors.New("plugin gangd-device: cannot change the configuration while running: restart the Nomad agent")
	}
	p.config = &c
	return nil
}

// start starts monitoring the GPUs, unless an earlier call has done so.
func (p *devicePlugin) start() (*node, config, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.config == nil {
		return nil, config{}, errors.New("plugin gangd-device was asked for its GPUs before it was configured")
	}
	if p.node == nil {
		p.node = newNode(p.config.gpuConfig(p.log), p.newReporter(p.lifetime, *p.config, p.log), p.log)
		go p.node.run(p.lifetime)
	}
	return p.node, *p.config, nil
}

// Fingerprint reports the GPUs and each change of their health.
func (p *devicePlugin) Fingerprint(ctx context.Context, report func([]plugin.DeviceGroup)) error {
	n, c, err := p.start()
	if err != nil {
		return err
	}
	for {
		view, changed := n.latest()
		if view.scanned {
			report(deviceGroups(view.inventory, c.Grouping))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// Reserve assigns GPUs to a task. It fails if one of them has become unhealthy since Nomad placed the task.
func (p *devicePlugin) Reserve(ctx context.Context, ids []string) (plugin.Reservation, error) {
	n, c, err := p.start()
	if err != nil {
		return plugin.Reservation{}, err
	}
	view, _ := n.latest()
	if view.library != nil && view.library.Real() { // Docker refuses a reservation that names a missing /dev/nvidia-uvm
		if err := devfiles.Host("/").Prepare(ctx); err != nil {
			p.log.Warn("CUDA may not start: check the NVIDIA driver's installation", "error", err)
		}
	}
	return reserve(view, ids, c.Grouping)
}

// Stats measures the GPUs, at most once per gpu.MeasureInterval. In between, Nomad shows the previous report. When a
// GPU first hangs, it delays one measurement of the other GPUs by a second.
func (p *devicePlugin) Stats(ctx context.Context, interval time.Duration, report func([]plugin.DeviceGroupStats)) error {
	n, c, err := p.start()
	if err != nil {
		return err
	}
	tick := time.NewTicker(max(interval, gpu.MeasureInterval))
	defer tick.Stop()
	var meter gpu.Meter
	for {
		view, opened := n.latest()
		if view.library != nil {
			opened = nil
			measured := meter.Read(view.library, gpusOf(view.inventory))
			report(groupStats(view.inventory, measured, c.Grouping, time.Now()))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-opened:
		case <-tick.C:
		}
	}
}

func gpusOf(inventory gpu.Inventory) []gpu.GPU {
	gpus := make([]gpu.GPU, len(inventory.GPUs))
	for i, s := range inventory.GPUs {
		gpus[i] = s.GPU
	}
	return gpus
}

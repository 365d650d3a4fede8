package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
	aws "github.com/hashicorp/nomad-autoscaler/plugins/builtin/target/aws-asg/plugin"
	azure "github.com/hashicorp/nomad-autoscaler/plugins/builtin/target/azure-vmss/plugin"
	gce "github.com/hashicorp/nomad-autoscaler/plugins/builtin/target/gce-mig/plugin"
	"github.com/hashicorp/nomad-autoscaler/plugins/target"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"
	"github.com/hashicorp/nomad/api"
)

const (
	// statusTimeout limits starting a target and reading a size. The Autoscaler would wait for a query forever.
	statusTimeout = time.Minute
	stopTimeout   = 2 * time.Second
)

// builtinTargets are the Autoscaler's own targets that select and drain the nodes that they remove, by driver.
var builtinTargets = map[string]plugins.PluginFactory{
	plugins.InternalTargetAWSASG:    aws.PluginConfig.Factory,
	plugins.InternalTargetAzureVMSS: azure.PluginConfig.Factory,
	plugins.InternalTargetGCEMIG:    gce.PluginConfig.Factory,
}

var errUndrained = errors.New("its driver deletes machines without asking Nomad")

// targets reads the sizes of instance groups, which the Autoscaler does not pass to an APM plugin.
// It starts a second instance of each target that it needs, and never asks one to scale.
type targets struct {
	pluginDir string
	blocks    []*config.Plugin
	// inherited are the Nomad settings of a target without its own.
	inherited *api.Config
	timeout   time.Duration

	mu      sync.Mutex
	running map[string]*targetInstance // nil once closed
}

type targetInstance struct {
	// open starts and configures the target, once.
	open func() (target.Target, error)
	// process is nil for a built-in target.
	process *plugin.Client
	// kill ends the process, or keeps it from starting.
	kill context.CancelFunc
}

func newTargets(agent *config.Agent, inherited *api.Config) *targets {
	return &targets{
		pluginDir: agent.PluginDir, blocks: agent.Targets, inherited: inherited, timeout: statusTimeout, running: make(map[string]*targetInstance),
	}
}

// size returns a group's desired size, which includes unfilled orders.
func (t *targets) size(group *sdk.ScalingPolicyTarget) (int, error) {
	instance, err := t.instance(group.Name)
	if err != nil {
		return 0, err
	}
	var status *sdk.TargetStatus
	done := make(chan error, 1)
	go func() { // a target takes no context
		opened, err := instance.open()
		if err == nil {
			status, err = opened.Status(maps.Clone(group.Config))
		}
		if opened == nil || instance.process != nil && instance.process.Exited() {
			t.discard(group.Name, instance)
		}
		done <- err
	}()
	select {
	case err = <-done:
	case <-time.After(t.timeout):
		t.discard(group.Name, instance)
		return 0, fmt.Errorf("no response within %s", t.timeout)
	}
	switch {
	case err != nil:
		return 0, err
	case status == nil || !status.Ready: // its count may then be unset
		return 0, errors.New("the group is not ready")
	}
	return int(status.Count), nil
}

func (t *targets) instance(name string) (*targetInstance, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running == nil {
		return nil, errors.New("the configuration is being reloaded")
	}
	if t.running[name] == nil {
		i := slices.IndexFunc(t.blocks, func(b *config.Plugin) bool { return b.Name == name })
		if i < 0 {
			return nil, errors.New("there is no such target block")
		}
		t.running[name] = t.newInstance(t.blocks[i])
	}
	return t.running[name], nil
}

// newInstance prefers a binary in the plugin directory to a built-in target, as the Autoscaler does. It starts nothing.
func (t *targets) newInstance(block *config.Plugin) *targetInstance {
	instance, log := new(targetInstance), hclog.Default().Named(block.Name)
	path, _ := filepath.Abs(filepath.Join(t.pluginDir, block.Driver)) // LookPath then fails
	_, missing := exec.LookPath(path)
	if missing == nil {
		ctx, kill := context.WithCancel(context.Background())
		instance.kill = kill
		command := exec.CommandContext(ctx, path, block.Args...)
		command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		instance.process = plugin.NewClient(&plugin.ClientConfig{
			HandshakeConfig:  plugins.Handshake,
			Plugins:          plugin.PluginSet{sdk.PluginTypeTarget: new(target.PluginTarget)},
			AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
			Cmd:              command,
			Logger:           log,
		})
	}
	instance.open = sync.OnceValues(func() (opened target.Target, err error) {
		switch factory := builtinTargets[block.Driver]; {
		case block.Driver == plugins.InternalTargetIBMIG:
			err = errUndrained
		case instance.process != nil:
			opened, err = dispense(instance.process)
		case factory != nil:
			opened = factory(log).(target.Target)
		default:
			err = fmt.Errorf("driver %q is neither a supported built-in target nor a plugin: %w", block.Driver, missing)
		}
		if err == nil {
			err = opened.SetConfig(t.settings(block))
		}
		if err != nil {
			return nil, err
		}
		return opened, nil
	})
	return instance
}

func dispense(process *plugin.Client) (target.Target, error) {
	connection, err := process.Client()
	if err != nil {
		return nil, err
	}
	dispensed, err := connection.Dispense(sdk.PluginTypeTarget)
	if err != nil {
		return nil, err
	}
	return dispensed.(target.Target), nil
}

func (t *targets) settings(block *config.Plugin) map[string]string {
	settings := make(map[string]string)
	maps.Copy(settings, block.Config)
	if inherits(settings) {
		nomad.MergeMapWithAgentConfig(settings, t.inherited)
	}
	return settings
}

// inherits reports whether the Autoscaler adds its Nomad settings to a plugin's.
func inherits(settings map[string]string) bool {
	text, set := settings[plugins.ConfigKeyNomadConfigInherit]
	inherit, _ := strconv.ParseBool(text)
	return inherit || !set
}

// discard stops an instance, so that the next query starts another.
func (t *targets) discard(name string, instance *targetInstance) {
	t.mu.Lock()
	if t.running[name] == instance {
		delete(t.running, name)
	}
	t.mu.Unlock()
	instance.stop()
}

func (t *targets) close() {
	t.mu.Lock()
	running := t.running
	t.running = nil
	t.mu.Unlock()
	for _, instance := range running {
		instance.stop()
	}
}

// stop does not wait, because a frozen process never confirms its shutdown.
func (i *targetInstance) stop() {
	if i.process != nil {
		time.AfterFunc(stopTimeout, i.kill)
		go i.process.Kill()
	}
}

package main

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"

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

// builtinTargets are the Autoscaler's own targets that select and drain the nodes that they remove, by driver.
var builtinTargets = map[string]plugins.PluginFactory{
	plugins.InternalTargetAWSASG:    aws.PluginConfig.Factory,
	plugins.InternalTargetAzureVMSS: azure.PluginConfig.Factory,
	plugins.InternalTargetGCEMIG:    gce.PluginConfig.Factory,
}

// targets reads the sizes of instance groups, which the Autoscaler does not pass to an APM plugin.
// It starts a second instance of each target that it needs, and never asks one to scale.
type targets struct {
	pluginDir string
	blocks    []*config.Plugin
	// inherited are the Nomad settings of a target without its own.
	inherited *api.Config

	mu      sync.Mutex
	running map[string]targetInstance // nil once closed
}

type targetInstance struct {
	target.Target
	// process is nil for a built-in target.
	process *plugin.Client
}

func newTargets(agent *config.Agent, inherited *api.Config) *targets {
	return &targets{pluginDir: agent.PluginDir, blocks: agent.Targets, inherited: inherited, running: make(map[string]targetInstance)}
}

// size returns a group's desired size, which includes unfilled orders.
func (t *targets) size(group *sdk.ScalingPolicyTarget) (int, error) {
	instance, err := t.instance(group.Name)
	if err != nil {
		return 0, err
	}
	status, err := instance.Status(group.Config)
	switch {
	case err != nil:
		return 0, err
	case status == nil || !status.Ready: // its count may then be unset
		return 0, errors.New("the group is not ready")
	}
	return int(status.Count), nil
}

func (t *targets) instance(name string) (targetInstance, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running == nil {
		return targetInstance{}, errors.New("the configuration is being reloaded")
	}
	if instance, ok := t.running[name]; ok && (instance.process == nil || !instance.process.Exited()) {
		return instance, nil
	}
	i := slices.IndexFunc(t.blocks, func(b *config.Plugin) bool { return b.Name == name })
	if i < 0 {
		return targetInstance{}, errors.New("there is no such target block; restart the Autoscaler")
	}
	instance, err := t.start(t.blocks[i])
	if err == nil {
		err = instance.SetConfig(t.settings(t.blocks[i]))
	}
	if err != nil {
		instance.stop()
		return targetInstance{}, err
	}
	t.running[name] = instance
	return instance, nil
}

// start prefers a binary in the plugin directory to a built-in target, as the Autoscaler does. Stop the result even after an error.
func (t *targets) start(block *config.Plugin) (targetInstance, error) {
	log := hclog.Default().Named(block.Name)
	path, err := filepath.Abs(filepath.Join(t.pluginDir, block.Driver))
	if err == nil {
		_, err = exec.LookPath(path)
	}
	if err != nil {
		factory := builtinTargets[block.Driver]
		if factory == nil {
			return targetInstance{}, fmt.Errorf("driver %q is neither a supported built-in target nor a plugin: %w", block.Driver, err)
		}
		return targetInstance{Target: factory(log).(target.Target)}, nil
	}
	command := exec.Command(path, block.Args...)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	instance := targetInstance{process: plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig:  plugins.Handshake,
		Plugins:          plugin.PluginSet{sdk.PluginTypeTarget: new(target.PluginTarget)},
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		Cmd:              command,
		Logger:           log,
	})}
	connection, err := instance.process.Client()
	if err != nil {
		return instance, err
	}
	dispensed, err := connection.Dispense(sdk.PluginTypeTarget)
	instance.Target, _ = dispensed.(target.Target)
	return instance, err
}

func (t *targets) settings(block *config.Plugin) map[string]string {
	settings := make(map[string]string)
	maps.Copy(settings, block.Config)
	text, set := settings[plugins.ConfigKeyNomadConfigInherit]
	if inherit, _ := strconv.ParseBool(text); inherit || !set {
		nomad.MergeMapWithAgentConfig(settings, t.inherited)
	}
	return settings
}

func (t *targets) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, instance := range t.running {
		instance.stop()
	}
	t.running = nil
}

func (i targetInstance) stop() {
	if i.process != nil {
		i.process.Kill()
	}
}

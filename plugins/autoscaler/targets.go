package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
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

	"github.com/gangd/gangd/plugins/autoscaler/guard"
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

// targets starts instances of the Autoscaler's targets that reach Nomad through a guard.
type targets struct {
	pluginDir string
	blocks    []*config.Plugin
	// inherited are the Nomad settings of a target without its own.
	inherited *api.Config
	timeout   time.Duration
}

type targetInstance struct {
	// open starts and configures the target, once.
	open func() (target.Target, error)
	// process is nil for a built-in target.
	process *plugin.Client
	// kill ends the process, or keeps it from starting.
	kill context.CancelFunc
	// proxy is its guard, whose socket is in dir.
	proxy *guard.Proxy
	dir   string
}

// start returns an instance of a target block, with a guard that forwards to the block's Nomad.
func (t targets) start(name string) (*targetInstance, error) {
	i := slices.IndexFunc(t.blocks, func(b *config.Plugin) bool { return b.Name == name })
	if i < 0 {
		return nil, errors.New("there is no such target block")
	}
	dir, err := os.MkdirTemp("", "gangd-guard")
	if err != nil {
		return nil, err
	}
	settings, socket := t.settings(t.blocks[i]), filepath.Join(dir, "sock")
	proxy, err := guard.Listen(socket, nomad.ConfigFromNamespacedMap(settings))
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	settings["nomad_address"] = "unix://" + socket
	instance := t.newInstance(t.blocks[i], settings)
	instance.proxy, instance.dir = proxy, dir
	return instance, nil
}

// status gives up after a timeout, because a target takes no context. The instance must then be stopped.
func (i *targetInstance) status(group map[string]string, timeout time.Duration) (*sdk.TargetStatus, error) {
	var status *sdk.TargetStatus
	done := make(chan error, 1)
	go func() {
		opened, err := i.open()
		if err == nil {
			status, err = opened.Status(maps.Clone(group))
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err == nil && status == nil {
			err = errors.New("there is no such group")
		}
		return status, err
	case <-time.After(timeout):
		return nil, fmt.Errorf("no response within %s", timeout)
	}
}

func (i *targetInstance) scale(action sdk.ScalingAction, group map[string]string) error {
	opened, err := i.open()
	if err != nil {
		return err
	}
	return opened.Scale(action, maps.Clone(group))
}

// newInstance prefers a binary in the plugin directory to a built-in target, as the Autoscaler does. It starts nothing.
func (t targets) newInstance(block *config.Plugin, settings map[string]string) *targetInstance {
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
			err = opened.SetConfig(settings)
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

func (t targets) settings(block *config.Plugin) map[string]string {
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

// stop does not wait, because a frozen process never confirms its shutdown.
func (i *targetInstance) stop() {
	_, _ = i.proxy.Close(), os.RemoveAll(i.dir) // nothing else uses the directory
	if i.process != nil {
		time.AfterFunc(stopTimeout, i.kill)
		go i.process.Kill()
	}
}

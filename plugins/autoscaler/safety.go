package main

import (
	"fmt"
	"strings"

	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"

	"github.com/gangd/gangd/plugins/autoscaler/guard"
)

// safety is one version of the Autoscaler's configuration. It decides who may apply a count without losing uploads:
// the Autoscaler if all its targets use the proxy, and otherwise an actuator.
type safety struct {
	proxy  *guard.Proxy
	socket string
	// guarded is true if all targets use the proxy.
	guarded bool
	// unconfigured says why the Autoscaler's configuration is unknown.
	unconfigured error

	policies policies
	targets  targets
}

// newSafety takes the plugin's settings, the Autoscaler's command line, and the policy directory from before a reload.
func newSafety(settings map[string]string, args []string, policyDir string) (s *safety, err error) {
	socket := strings.TrimPrefix(settings["guard_socket"], "unix://")
	s = &safety{socket: socket, policies: policies{dir: policyDir}}
	if socket != "" {
		if s.proxy, err = guard.Listen(socket, nomad.ConfigFromNamespacedMap(settings)); err != nil {
			return nil, fmt.Errorf("guard_socket: %w", err)
		}
	}
	var agent *config.Agent
	if agent, s.unconfigured = loadAgent(args); s.unconfigured != nil {
		return s, nil // an error here would stop the Autoscaler's other policies too
	}
	inherited := nomad.ConfigFromNamespacedMap(settings) // this includes the Autoscaler's flags
	if !inherits(settings) {
		inherited = nomad.MergeDefaultWithAgentConfig(agent.Nomad)
	}
	s.policies = loadPolicies(agent, settings["address"], policyDir)
	s.targets = targets{pluginDir: agent.PluginDir, blocks: agent.Targets, inherited: inherited, timeout: statusTimeout}
	s.guarded = socket != "" && allTargetsUse(agent, socket)
	return s, nil
}

func (s *safety) close() {
	if s.proxy != nil {
		_ = s.proxy.Close() // nothing is buffered
	}
}

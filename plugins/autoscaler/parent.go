package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/prometheus/procfs"
)

// parentArgs returns the Autoscaler's command line, or nothing. A wrapper script may stand between it and the plugin.
func parentArgs() []string {
	for pid := os.Getppid(); ; {
		process, err := procfs.NewProc(pid)
		if err != nil {
			return nil
		}
		if args, _ := process.CmdLine(); slices.Contains(args, "agent") {
			return args
		}
		stat, err := process.Stat()
		if err != nil {
			return nil
		}
		pid = stat.PPID
	}
}

// loadAgent reads the Autoscaler's configuration, of which a plugin is given only its own block.
func loadAgent(args []string) (*config.Agent, error) {
	var paths []string
	var pluginDir, policyDir string
	var setsWorkers bool
	for i, arg := range args {
		flag, value, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(args) {
			value = args[i+1]
		}
		switch flag {
		case "-config", "--config":
			paths = append(paths, value)
		case "-plugin-dir", "--plugin-dir":
			pluginDir = value
		case "-policy-dir", "--policy-dir":
			policyDir = value
		case "-policy-eval-workers", "--policy-eval-workers":
			setsWorkers = true
		}
	}
	if len(paths) == 0 {
		return nil, errors.New("its command line has no -config, or is hidden in /proc")
	}
	agent, err := config.LoadPaths(paths)
	if err != nil {
		return nil, err
	}
	agent.PluginDir, agent.Policy.Dir = cmp.Or(pluginDir, agent.PluginDir), cmp.Or(policyDir, agent.Policy.Dir)
	if setsWorkers {
		agent.PolicyEval.Workers = map[string]int{sdk.ScalingPolicyTypeCluster: 1} // the most cautious value
	}
	return agent, nil
}

// checkTargets requires that all targets that remove nodes use the socket, because the proxy cannot tell its clients apart.
func checkTargets(agent *config.Agent, socket string) error {
	for _, target := range agent.Targets {
		if target.Driver == plugins.InternalTargetIBMIG {
			return fmt.Errorf("remove target %q: %w", target.Name, errUndrained)
		}
		if target.Driver != plugins.InternalTargetNomad && target.Config["nomad_address"] != "unix://"+socket {
			return fmt.Errorf("set nomad_address to unix://%s in target %q", socket, target.Name)
		}
	}
	return nil
}

package main

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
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
	var cooldown time.Duration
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
		case "-policy-default-cooldown", "--policy-default-cooldown":
			cooldown, _ = time.ParseDuration(value) // the Autoscaler has accepted it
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
	agent.Policy.DefaultCooldown = cmp.Or(cooldown, agent.Policy.DefaultCooldown)
	return agent, nil
}

// allTargetsUse reports whether all targets that remove nodes use the socket. The proxy cannot tell its clients apart.
func allTargetsUse(agent *config.Agent, socket string) bool {
	return !slices.ContainsFunc(agent.Targets, func(t *config.Plugin) bool {
		return t.Driver == plugins.InternalTargetIBMIG || t.Driver != plugins.InternalTargetNomad && t.Config["nomad_address"] != "unix://"+socket
	})
}

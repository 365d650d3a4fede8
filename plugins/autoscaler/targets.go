package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
)

// parentArgs returns the Autoscaler's command line, or nothing.
func parentArgs() []string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", os.Getppid())) // checkTargets then finds no configuration
	return strings.Split(string(line), "\x00")
}

// checkTargets requires that all targets that remove nodes use the socket. It reads the agent's configuration,
// because the proxy cannot tell its clients apart.
func checkTargets(args []string, socket string) error {
	var paths []string
	for i, arg := range args {
		flag, value, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(args) {
			value = args[i+1]
		}
		if flag == "-config" || flag == "--config" {
			paths = append(paths, value)
		}
	}
	if len(paths) == 0 {
		return fmt.Errorf("cannot verify that all targets use %s: the Autoscaler's command line has no -config", socket)
	}
	agent, err := config.LoadPaths(paths)
	if err != nil {
		return fmt.Errorf("cannot verify that all targets use %s: %w", socket, err)
	}
	for _, target := range agent.Targets {
		if target.Driver != plugins.InternalTargetNomad && target.Config["nomad_address"] != "unix://"+socket {
			return fmt.Errorf("set nomad_address to unix://%s in target %q", socket, target.Name)
		}
	}
	return nil
}

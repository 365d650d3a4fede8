package clustercheck

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// redact removes secrets from another program's message, so that it can go into the report.
func redact(message string) string { return check.Redact(message, os.Environ()) }

// hostInventory describes the nodes whether or not the check can run on them.
func hostInventory(nodes []client.NodeStatus) []check.Host {
	var hosts []check.Host
	for _, n := range nodes {
		host := check.Host{
			Name: n.Name, State: n.State, Datacenter: n.Datacenter, Domains: n.Domains,
			Versions: check.HostVersions{Plugin: n.Plugin, Nomad: n.Versions.Nomad, Kernel: n.Versions.Kernel, Driver: n.Versions.Driver},
		}
		if n.Resources != nil {
			host.CPUMHz = n.Resources.Capacity.CPUMHz
			host.MemoryMiB = n.Resources.Capacity.MemoryMiB
		}
		for _, g := range n.GPUs {
			host.GPUs = append(host.GPUs, check.HostGPU{
				Index: g.Index, UUID: g.UUID, Model: g.Model, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA, Healthy: g.Healthy,
			})
		}
		hosts = append(hosts, host)
	}
	return hosts
}

// writeCheckReport writes the report as JSON, unless path is empty.
func writeCheckReport(t *terminal.Terminal, path string, report check.Report) error {
	if path == "" {
		return nil
	}
	data, err := json.MarshalIndent(report, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(data, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write the report: %w; choose another file with -report", err)
	}
	fmt.Fprintf(t.Err, "Wrote the report to %s\n", path)
	return nil
}

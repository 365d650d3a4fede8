package agent

import (
	"context"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad"
)

// domainsOf reads a node's domain at each level from its metadata. The datacenter defaults to Nomad's.
func domainsOf(n nomad.Node, t config.Topology) (domains []string) {
	for _, level := range t.AllLevels() {
		name := n.Meta[t.MetaPrefix+level]
		if name == "" && level == gang.LevelDatacenter {
			name = n.Datacenter
		}
		domains = append(domains, name)
	}
	return domains
}

// Nodes reports the implicit datacenter level separately, because API clients index domains by
// the configured levels.
func (s apiScheduler) Nodes(ctx context.Context, only ...string) ([]client.NodeStatus, error) {
	nodes, err := s.Loop.Nodes(ctx, only...)
	for i := range nodes {
		if n := &nodes[i]; len(n.Domains) > len(s.agent.cfg.Topology.Levels) {
			n.Datacenter = n.Domains[0]
			n.Domains = n.Domains[1:]
		}
	}
	return nodes, err
}

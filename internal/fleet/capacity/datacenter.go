package capacity

import (
	"github.com/gangd/gangd/internal/gang"
)

// hasDatacenters reports whether the widest topology level is the datacenter. That is the only level at which pools
// may share a domain.
func hasDatacenters(levels []string) bool {
	return len(levels) > 0 && levels[0] == gang.LevelDatacenter
}

// expectedDatacenter predicts the datacenter of the next nodes of a pool that has no ready nodes. It uses the
// datacenter of the pool's other nodes, or else the configured one, or else the only one that is known.
func (r *round) expectedDatacenter(p *Pool) (name string, known bool) {
	for _, observed := range r.nodes[p.Name] {
		if n := r.Demand.Cluster.Node(observed.ID); n != nil && n.Domains[0] != "" {
			return n.Domains[0], true
		}
	}
	if p.Datacenter != "" {
		return p.Datacenter, true
	}
	names := make(map[string]bool)
	for _, n := range r.Demand.Cluster.Nodes() {
		if len(n.GPUs) > 0 {
			name = n.Domains[0]
			names[n.Domains[0]] = true
		}
	}
	for _, other := range r.cfg.Pools {
		if other.Datacenter != "" {
			name = other.Datacenter
			names[other.Datacenter] = true
		}
	}
	return name, len(names) <= 1
}

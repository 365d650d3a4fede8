package capacity

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Pool is a group of identical nodes whose count an autoscaler controls.
type Pool struct {
	Name string
	// NodeClass is the Nomad node class that identifies its nodes.
	NodeClass string
	// Datacenter is where its nodes are expected, or empty if that is unknown.
	Datacenter string
	// GPUs is the number of GPUs per node, and GPU is their model.
	GPUs         int
	GPU          string
	GPUMemoryMiB int
	// Allocatable is a node's allocatable CPU and memory. Zero means no limit.
	Allocatable cluster.Resources
	// DomainSize maps a topology level to the number of nodes that share one of its domains. If a level is absent,
	// the whole pool is one domain at that level. Pools share no domains below the datacenter.
	DomainSize map[string]int
	Min, Max   int
	// Price is the price per node and hour.
	Price float64
	Spot  bool
	// Boot is the expected time from an order until the node is ready. The planner refines it with measurements.
	Boot time.Duration
	// OrderTimeout is the time after which an order is overdue. If it is zero, it is derived from the boot time.
	OrderTimeout time.Duration
}

// NodeSpec describes the pool's node with the given zero-based index. levels are the topology levels, widest first.
func (p *Pool) NodeSpec(levels []string, index int) cluster.Spec {
	id := fmt.Sprintf("%s-%d", p.Name, index)
	s := cluster.Spec{ID: id, Name: id, Domains: p.domains(levels, index), Capacity: p.Allocatable, Schedulable: true, Spot: p.Spot}
	for i := range p.GPUs {
		s.GPUs = append(s.GPUs, cluster.GPU{Index: i, Model: p.GPU, MemoryMiB: p.GPUMemoryMiB, Healthy: true})
	}
	return s
}

func (p *Pool) domains(levels []string, index int) []string {
	names := make([]string, len(levels))
	for i, level := range levels {
		names[i] = p.Name
		if size := p.DomainSize[level]; size > 0 {
			names[i] = fmt.Sprintf("%s-%s%d", p.Name, level, index/size)
		}
	}
	if hasDatacenters(levels) && p.Datacenter != "" {
		names[0] = p.Datacenter
	}
	return names
}

// Config holds the pools and the limits that span them. Start from DefaultConfig.
type Config struct {
	Pools []Pool
	// MaxHourlyCost limits the total price of all nodes and outstanding orders. Zero means no limit.
	MaxHourlyCost float64
	// MaxSpotShare limits the share of GPUs on spot nodes, from 0 to 1.
	MaxSpotShare float64
	// ScaleDownAfter is how long nodes must be surplus before they are drained.
	ScaleDownAfter time.Duration
}

// DefaultConfig returns the default limits, without pools.
func DefaultConfig() Config { return Config{MaxSpotShare: 1, ScaleDownAfter: 2 * time.Minute} }

package gang

import (
	"cmp"
	"time"
)

// WarmupTenant is charged for warm-up gangs.
const WarmupTenant = "gangd"

// SharesLanes reports whether gangs of any tenant can reuse the gang's lanes.
func (s *Spec) SharesLanes() bool {
	return s.Overrides == nil && (s.Reuse == "" || s.Reuse == ReuseAny)
}

// LaneGPUs is the width of the gang's lanes, or all its GPUs if that is not resolved yet.
func (s *Spec) LaneGPUs() int { return cmp.Or(s.GPUsPerNode, s.GPUs) }

// LanesPerLoad is the number of lanes that hold one copy of the gang's model.
func (s *Spec) LanesPerLoad() int {
	if s.LoadTogether {
		return s.GPUs / s.LaneGPUs()
	}
	return 1
}

// WarmupSpec returns a gang that loads one copy of the model of s, on nodes that s may use.
// Its versions are pinned when it is submitted.
func (s *Spec) WarmupSpec() Spec {
	warmup := Spec{
		Name: "warm-up", Warmup: true, Tenant: WarmupTenant, Tier: s.Tier, Estimate: time.Second, InfraRetries: 1,
		Template: s.Template, Model: cmp.Or(s.Model, s.Template),
		GPUs: s.LanesPerLoad() * s.LaneGPUs(), GPUsPerNode: s.LaneGPUs(), GPU: s.GPU, GPUMemoryMiB: s.GPUMemoryMiB, Nodes: s.Nodes,
	}
	if s.LoadTogether {
		warmup.LoadTogether = true
		warmup.Topology = s.Topology
	}
	if s.Checkpoint != nil { // it never saves, but spot nodes require one
		warmup.Checkpoint = &Checkpoint{Retain: new(time.Duration)}
	}
	return warmup
}

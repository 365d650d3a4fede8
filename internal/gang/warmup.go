package gang

import (
	"cmp"
	"time"
)

// WarmupTenant is charged for the gangs that gangd submits itself, such as warm-up gangs.
const WarmupTenant = "gangd"

// SharesLanes reports whether gangs of any tenant can reuse the gang's lanes.
func (s *Spec) SharesLanes() bool {
	return s.Overrides == nil && (s.Reuse == "" || s.Reuse == ReuseAny)
}

// LaneGPUs returns the number of GPUs in each of the gang's lanes. If the member size is not resolved yet, it returns
// the gang's total.
func (s *Spec) LaneGPUs() int { return cmp.Or(s.GPUsPerNode, s.GPUs) }

// LanesPerLoad returns the number of lanes that together hold one copy of the gang's model.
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
	if s.LoadCheck {
		warmup.Name = "load-check"
		warmup.LoadCheck = true
	}
	if s.LoadTogether {
		warmup.LoadTogether = true
		warmup.Topology = s.Topology
	}
	if s.Checkpoint != nil { // a warm-up never saves, but only gangs with a checkpoint block may use spot nodes
		warmup.Checkpoint = &Checkpoint{Retain: new(time.Duration)}
	}
	return warmup
}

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

// WarmupSpec returns a gang that opens one lane for a member of s, on a node that s may use.
// Its versions are pinned when it is submitted.
func (s *Spec) WarmupSpec() Spec {
	warmup := Spec{
		Name: "warm-up", Warmup: true, Tenant: WarmupTenant, Tier: s.Tier, Estimate: time.Second, InfraRetries: 1,
		Template: s.Template, Model: cmp.Or(s.Model, s.Template),
		GPUs: s.LaneGPUs(), GPUsPerNode: s.LaneGPUs(), GPU: s.GPU, GPUMemoryMiB: s.GPUMemoryMiB, Nodes: s.Nodes,
	}
	if s.Checkpoint != nil { // it never saves, but spot nodes require one
		warmup.Checkpoint = &Checkpoint{Retain: new(time.Duration)}
	}
	return warmup
}

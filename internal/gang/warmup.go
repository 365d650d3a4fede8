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

// WarmupSpec returns a gang that opens one lane for a member of s.
func (s *Spec) WarmupSpec() Spec {
	width := cmp.Or(s.GPUsPerNode, s.GPUs)
	return Spec{
		Name: "warm-up", Warmup: true, Tenant: WarmupTenant, Tier: s.Tier, Estimate: time.Second, InfraRetries: 1,
		Template: s.Template, Model: cmp.Or(s.Model, s.Template), Pins: s.Pins,
		GPUs: width, GPUsPerNode: width, GPU: s.GPU, GPUMemoryMiB: s.GPUMemoryMiB,
	}
}

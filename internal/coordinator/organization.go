package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler"
)

// memberships maps each tenant that has an organization to its name.
func memberships(rules scheduler.Config) map[string]string {
	out := make(map[string]string)
	for _, t := range rules.Tenants {
		if t.Organization != "" {
			out[t.Name] = t.Organization
		}
	}
	return out
}

// quota is the max_gpus of a tenant or organization; 0 sets no limit.
type quota struct {
	kind, name string
	gpus       int
}

// String names its owner.
func (q quota) String() string { return q.kind + " " + q.name }

// tightestQuota returns the lower of a tenant's quota and its organization's.
func tightestQuota(rules scheduler.Config, tenant string) quota {
	at := slices.IndexFunc(rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == tenant })
	if at < 0 {
		return quota{}
	}
	t := rules.Tenants[at]
	for _, o := range rules.Organizations {
		if o.Name == t.Organization && o.MaxGPUs > 0 && (t.MaxGPUs == 0 || o.MaxGPUs < t.MaxGPUs) {
			return quota{"organization", o.Name, o.MaxGPUs}
		}
	}
	return quota{"tenant", t.Name, t.MaxGPUs}
}

// totalGuarantee counts the guaranteed GPUs. An organization's guarantee includes its tenants'.
func totalGuarantee(rules scheduler.Config) int {
	byOrganization := make(map[string]int)
	for _, t := range rules.Tenants {
		byOrganization[t.Organization] += t.Guaranteed
	}
	total := byOrganization[""]
	for _, o := range rules.Organizations {
		total += max(o.Guaranteed, byOrganization[o.Name])
	}
	return total
}

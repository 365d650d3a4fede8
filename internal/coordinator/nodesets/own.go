package nodesets

import (
	"cmp"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// Own counts the unfinished gangs that add constraints or volumes to those of their template. The first key is the
// name of the node set, and the second is the tenant.
type Own map[string]map[string]int

// OwnName returns the name of a gang's own node set, or "" for a gang without constraints and volumes.
func OwnName(spec *gang.Spec) string {
	if key := spec.Overrides.RequirementsKey(); key != "" {
		return "gang/" + key
	}
	return ""
}

// Add adds delta, which may be negative, to the number of gangs with a specification's node set and tenant.
func (s Own) Add(spec *gang.Spec, delta int) {
	name := OwnName(spec)
	if name == "" {
		return
	}
	if s[name] == nil {
		s[name] = make(map[string]int)
	}
	s[name][spec.Tenant] += delta
	if s[name][spec.Tenant] == 0 {
		delete(s[name], spec.Tenant)
	}
	if len(s[name]) == 0 {
		delete(s, name)
	}
}

// Check limits the number of a tenant's sets, because each change of a node is evaluated against all of them. earlier
// holds the preceding gangs of the same submission.
func (s Own) Check(rules policy.Rules, spec *gang.Spec, earlier []gang.Spec) error {
	name := OwnName(spec)
	if name == "" || s[name][spec.Tenant] > 0 {
		return nil
	}
	used := map[string]bool{name: true}
	for other, tenants := range s {
		if tenants[spec.Tenant] > 0 {
			used[other] = true
		}
	}
	for i := range earlier {
		if other := OwnName(&earlier[i]); other != "" && earlier[i].Tenant == spec.Tenant {
			used[other] = true
		}
	}
	if limit := cmp.Or(rules.Tenant(spec.Tenant).MaxConstraintSets, policy.DefaultMaxConstraintSets); len(used) > limit {
		return policy.OverLimit.Refuse(gang.OverrideConstraints,
			"the unfinished gangs of tenant %q may have %d different combinations of constraints and volumes; wait for some to end, or %s",
			spec.Tenant, limit, policy.Remedy("max_constraint_sets", "tenant", spec.Tenant))
	}
	return nil
}

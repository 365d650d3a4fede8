package coordinator

import (
	"cmp"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// ownSets counts the unfinished gangs that have their own node requirements, by set name and tenant.
type ownSets map[string]map[string]int

// ownSetName is empty for a gang without constraints and volumes.
func ownSetName(spec *gang.Spec) string {
	if key := spec.Overrides.RequirementsKey(); key != "" {
		return "gang/" + key
	}
	return ""
}

func (s ownSets) add(spec *gang.Spec, gangs int) {
	name := ownSetName(spec)
	if name == "" {
		return
	}
	if s[name] == nil {
		s[name] = make(map[string]int)
	}
	if s[name][spec.Tenant] += gangs; s[name][spec.Tenant] == 0 {
		delete(s[name], spec.Tenant)
	}
	if len(s[name]) == 0 {
		delete(s, name)
	}
}

// check limits a tenant's sets, because each change of a node is evaluated against all of them.
// earlier are the gangs before this one in its submission.
func (s ownSets) check(rules policy.Rules, spec *gang.Spec, earlier []gang.Spec) error {
	name := ownSetName(spec)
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
		if other := ownSetName(&earlier[i]); other != "" && earlier[i].Tenant == spec.Tenant {
			used[other] = true
		}
	}
	if limit := cmp.Or(rules.Tenant(spec.Tenant).MaxConstraintSets, policy.DefaultMaxConstraintSets); len(used) > limit {
		return policy.OverLimit.Refuse(gang.OverrideConstraints, "the unfinished gangs of tenant %q may have %d different combinations of constraints and volumes; wait for some to end, or %s",
			spec.Tenant, limit, policy.Remedy("max_constraint_sets", "tenant", spec.Tenant))
	}
	return nil
}

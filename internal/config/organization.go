package config

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/scheduler"
)

func (r *rulesReader) organization(b *hcl.Block) {
	name := b.Labels[0]
	if !r.declareName("organization", name, b.LabelRanges[0]) {
		return
	}
	o := entryFor(&r.rules.Organizations, scheduler.Organization{Name: name, Weight: 1}, func(o scheduler.Organization) bool { return o.Name == name })
	found := r.readRules(b, []attribute{
		{name: "weight", set: factor(&o.Weight), def: "1",
			doc: "The fair-share weight among organizations and the tenants that belong to none."},
		{name: "guaranteed", set: intBetween(&o.Guaranteed, 0, maxCount), def: "the total of its tenants",
			doc: "The number of GPUs that its tenants together can reclaim from others. It includes their own guarantees, so it cannot " +
				"be less than their total, and it cannot exceed `max_gpus`. It does not protect their gangs from their own higher tiers. " +
				"It cannot reclaim from a higher tier, or from a gang with `preemptible = false`."},
		{name: "max_gpus", set: intBetween(&o.MaxGPUs, 1, maxCount), def: "unlimited",
			doc: "The quota of GPUs that all its tenants use at once. At the quota, a gang can preempt the organization's lower tiers."},
	})
	if at, given := found.at["guaranteed"]; given {
		r.deferred = append(r.deferred, func() { r.checkGuarantee(*o, at) })
	}
}

// checkGuarantee checks that an organization's guarantee covers those of its tenants, and is within its quota.
func (r *rulesReader) checkGuarantee(o scheduler.Organization, at hcl.Range) {
	total := 0
	for _, t := range r.rules.Tenants {
		if t.Organization == o.Name {
			total += t.Guaranteed
		}
	}
	switch {
	case total > o.Guaranteed:
		r.errorf("guaranteed", at, "Organization %q is guaranteed %d GPUs, but its tenants are guaranteed %d in total; raise it, or omit it to use that total.",
			o.Name, o.Guaranteed, total)
	case o.MaxGPUs > 0 && o.Guaranteed > o.MaxGPUs:
		r.errorf("guaranteed", at, "Organization %q is guaranteed %d GPUs, but its max_gpus is %d.", o.Name, o.Guaranteed, o.MaxGPUs)
	}
}

// checkOrganizationLater checks, once the whole file is read, that an organization is declared.
func (r *rulesReader) checkOrganizationLater(name string, at hcl.Range) {
	r.deferred = append(r.deferred, func() {
		var declared []string
		for _, o := range r.rules.Organizations {
			declared = append(declared, o.Name)
		}
		if slices.Contains(declared, name) {
			return
		}
		if len(declared) == 0 {
			r.errorf("organization", at, "Unknown organization %q; declare it with organization %q {}.", name, name)
			return
		}
		r.errorf("organization", at, "Unknown organization %q; available: %s.", name, strings.Join(slices.Sorted(slices.Values(declared)), ", "))
	})
}

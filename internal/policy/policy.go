// Package policy decides which gangs a tenant may submit. It holds no state: callers pass in the tenant's current
// usage. The zero Rules allow everything except images that a gang specifies itself.
package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ryanuber/go-glob"

	"github.com/gangd/gangd/internal/gang"
)

// Codes of the refusals.
const (
	NotAllowed gang.RefusalCode = "not_allowed"
	OverLimit  gang.RefusalCode = "over_limit"
	OverBudget gang.RefusalCode = "over_budget"
)

// Rules are the operator's limits. The maps are keyed by name.
type Rules struct {
	Tiers map[string]Tier
	// Defaults apply to the tenants that are not in Tenants. The entries of Tenants already include the defaults.
	Defaults Tenant
	Tenants  map[string]Tenant
	// Organizations holds the budgets that an organization's tenants share.
	Organizations map[string]Budget
}

// Tier limits each gang of a tier. A zero field sets no limit.
type Tier struct {
	// DefaultMaxRun is the max_run of a gang that sets none. If it is 0, MaxRun is the default.
	DefaultMaxRun, MaxRun time.Duration
	MaxGPUs               int
	IdleTimeout           time.Duration
}

// Tenant limits one tenant. A zero field sets no limit.
type Tenant struct {
	Tiers, Templates, Models Allowlist
	// MaxNonPreemptibleGPUs limits the GPUs of the tenant's unfinished gangs with preemptible = false.
	MaxNonPreemptibleGPUs *int
	SubmissionsPerMinute  int
	Budget                Budget
	IdleTimeout           time.Duration
	// MaxCPUPerGPU, in MHz, and MaxMemoryPerGPU, in MiB, limit the resources that a gang can set in its overrides.
	MaxCPUPerGPU, MaxMemoryPerGPU int
	Images                        Images
	// MaxConstraintSets limits the distinct node requirements of the tenant's unfinished gangs. 0 means
	// DefaultMaxConstraintSets.
	MaxConstraintSets int
	// User is the Unix user for the tenant's gangs whose template has run_as = "tenant". If it is empty, gangd assigns one.
	User gang.UnixUser
}

// Allowlist holds name patterns, in which * matches any text. A nil list allows every name, and an empty list allows none.
type Allowlist []string

// Allows reports whether a name matches.
func (l Allowlist) Allows(name string) bool {
	return l == nil || slices.ContainsFunc(l, func(pattern string) bool { return glob.Glob(pattern, name) })
}

// Tenant returns the limits of a tenant.
func (r Rules) Tenant(name string) Tenant {
	if t, configured := r.Tenants[name]; configured {
		return t
	}
	return r.Defaults
}

// Governs reports whether a gang is subject to policy. The gangs that gangd submits itself, for videos, warm-ups and
// required checks, follow the operator's configuration instead.
func Governs(s *gang.Spec) bool { return s.Video == "" && !s.Warmup && len(s.Checks) == 0 }

// Apply gives a gang its tier's default max_run, and checks it against the limits of its tier and
// tenant. nonPreemptible is the sum of NonPreemptibleGPUs over the tenant's other unfinished gangs.
// The error is a *gang.RefusedError.
func (r Rules) Apply(s *gang.Spec, nonPreemptible int) error {
	if !Governs(s) {
		return nil
	}
	tenant := r.Tenant(s.Tenant)
	err := tenant.Templates.check(s.Tenant, "template", s.Template)
	// A gang that names no model loads its template's own model.
	if model := gang.ModelName(s.Model); err == nil && model != "" && model != s.Template {
		err = tenant.Models.check(s.Tenant, "model", model)
	}
	return cmp.Or(err, r.ApplyTier(s), tenant.Images.Check(s), tenant.checkNonPreemptible(s, nonPreemptible))
}

// ApplyTier is the part of Apply that depends on the tier and max_run, which an update can change.
func (r Rules) ApplyTier(s *gang.Spec) error {
	tier := r.Tiers[s.Tier]
	if defaultMaxRun := cmp.Or(tier.DefaultMaxRun, tier.MaxRun); s.MaxRun == 0 && defaultMaxRun > 0 {
		s.MaxRun = defaultMaxRun
		s.DefaultMaxRun = true
	}
	return cmp.Or(r.Tenant(s.Tenant).Tiers.check(s.Tenant, "tier", s.Tier), tier.check(s), r.CheckSize(s), r.checkIdleTimeout(s))
}

func (l Allowlist) check(tenant, field, name string) error {
	if l.Allows(name) {
		return nil
	}
	return NotAllowed.Refuse(field, "tenant %q may not use %s %q (allowed: %s); %s",
		tenant, field, name, cmp.Or(strings.Join(l, ", "), "none"), Remedy(field+"s", "tenant", tenant))
}

func (t Tier) check(s *gang.Spec) error {
	switch {
	case t.MaxRun > 0 && s.MaxRun > t.MaxRun:
		return OverLimit.Refuse("max_run", "%s exceeds the limit of %s in tier %q; %s", s.MaxRun, t.MaxRun, s.Tier, Remedy("max_run", "tier", s.Tier))
	case t.MaxRun > 0 && s.Checkpoint != nil && s.Checkpoint.Cost > t.MaxRun: // a resize holds the gang's GPUs for the whole save
		return OverLimit.Refuse("checkpoint", "a cost of %s exceeds the max_run of %s in tier %q; %s", s.Checkpoint.Cost, t.MaxRun, s.Tier, Remedy("max_run", "tier", s.Tier))
	}
	return nil
}

// CheckSize is the part of Apply that limits a gang's GPUs in its tier.
func (r Rules) CheckSize(s *gang.Spec) error {
	if limit := r.Tiers[s.Tier].MaxGPUs; limit > 0 && largestSize(s) > limit {
		return OverLimit.Refuse("gpus", "%d GPUs exceed the limit of %d per gang in tier %q; %s", largestSize(s), limit, s.Tier, Remedy("max_gpus", "tier", s.Tier))
	}
	return nil
}

func (t Tenant) checkNonPreemptible(s *gang.Spec, otherGPUs int) error {
	gpus := NonPreemptibleGPUs(s, s.Count())
	if limit := t.MaxNonPreemptibleGPUs; limit != nil && gpus > 0 && otherGPUs+gpus > *limit {
		return OverLimit.Refuse("preemptible", "tenant %q may have %d non-preemptible GPUs, has %d queued or running, and requests %d more; remove preemptible = false, or %s",
			s.Tenant, *limit, otherGPUs, gpus, Remedy("max_non_preemptible_gpus", "tenant", s.Tenant))
	}
	return nil
}

// NonPreemptibleGPUs returns the most GPUs that a gang can hold at one time without being preemptible. unfinished
// counts the elements of an array, and is 1 for a single gang.
func NonPreemptibleGPUs(s *gang.Spec, unfinished int) int {
	if !s.Pinned {
		return 0
	}
	if _, parallel, err := gang.ParseArray(s.Array); err == nil && parallel > 0 {
		unfinished = min(unfinished, parallel)
	}
	return largestSize(s) * unfinished
}

// largestSize returns a gang's largest size, in GPUs.
func largestSize(s *gang.Spec) int {
	if n := len(s.Elastic); n > 0 {
		return s.Elastic[n-1].GPUs
	}
	return s.GPUs
}

// Remedy returns advice that names who can change a setting, and in which block.
func Remedy(setting, block, name string) string {
	return fmt.Sprintf("an operator can change %s in the agent's %s %q block", setting, block, name)
}

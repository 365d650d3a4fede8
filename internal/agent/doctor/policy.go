package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/policy"
)

// Access is the part of a configuration that decides what tenants can do.
type Access struct {
	Authenticated bool
	Policy        policy.Rules
	// TierPreempts maps each tier to whether it preempts other tiers.
	TierPreempts map[string]bool
	// VideoTemplates are the templates of the video service's models.
	VideoTemplates []string
}

// Warnings returns a warning for each way in which one tenant could still harm others.
func (a Access) Warnings() (out []client.Finding) {
	if !a.Authenticated {
		return []client.Finding{{Where: "gangd", Problem: "authentication is disabled, so any client can act as any tenant, or as an operator",
			Advice: "enable it before tenants share the cluster; see docs/operate/security.md#secure-a-running-cluster"}}
	}
	warn := func(affected func(policy.Tenant) bool, problem, remedy string) {
		if tenants := a.tenantsWhere(affected); tenants != "" {
			out = append(out, client.Finding{Where: "policy", Problem: tenants + " " + problem, Advice: remedy})
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(a.VideoTemplates))) {
		warn(func(t policy.Tenant) bool { return t.Templates.Allows(name) },
			fmt.Sprintf("may submit gangs of the video template %q, which are neither moderated nor billed, unless the token has the scope videos", name),
			"set templates in tenant_defaults")
	}
	for _, name := range slices.Sorted(maps.Keys(a.TierPreempts)) {
		uses := func(t policy.Tenant) bool { return canSubmit(t) && t.Tiers.Allows(name) }
		var unset []string
		if a.Policy.Tiers[name].MaxRun == 0 {
			unset = append(unset, "max_run")
		}
		if a.Policy.Tiers[name].MaxGPUs == 0 && a.TierPreempts[name] {
			unset = append(unset, "max_gpus")
		}
		if len(unset) > 0 {
			warn(uses, fmt.Sprintf("may use tier %q, which has no %s", name, strings.Join(unset, " or ")),
				fmt.Sprintf("set %s in its tier block, or tiers in tenant_defaults", strings.Join(unset, " and ")))
		}
	}
	warn(func(t policy.Tenant) bool { return canSubmit(t) && t.MaxNonPreemptibleGPUs == nil },
		"may hold every GPU with preemptible = false", "set max_non_preemptible_gpus in tenant_defaults")
	warn(func(t policy.Tenant) bool { return canSubmit(t) && t.SubmissionsPerMinute == 0 },
		"may submit gangs at any rate", "set submissions_per_minute in tenant_defaults")
	return out
}

// TakesTenantInput reports whether a tenant can use a template, directly or through a video.
func (a Access) TakesTenantInput(template string) bool {
	mayUse := func(t policy.Tenant) bool { return t.Templates.Allows(template) }
	return slices.Contains(a.VideoTemplates, template) || a.tenantsWhere(mayUse) != ""
}

// canSubmit reports whether a tenant can submit any gang.
func canSubmit(t policy.Tenant) bool {
	none := func(l policy.Allowlist) bool { return l != nil && len(l) == 0 }
	return !none(t.Templates) && !none(t.Tiers)
}

// tenantsWhere names the tenants that match, as the subject of a sentence, or returns "".
func (a Access) tenantsWhere(match func(policy.Tenant) bool) string {
	const shown = 3
	var names []string
	for _, name := range slices.Sorted(maps.Keys(a.Policy.Tenants)) {
		if match(a.Policy.Tenants[name]) {
			names = append(names, fmt.Sprintf("tenant %q", name))
		}
	}
	defaults := match(a.Policy.Defaults)
	if defaults && len(names) == len(a.Policy.Tenants) {
		return "every tenant"
	}
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("%d more", len(names)-shown))
	}
	if defaults {
		names = append(names, "any tenant with the default limits")
	}
	return strings.Join(names, ", ")
}

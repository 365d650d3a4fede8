package config

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/policy"
)

// blockExtension holds the settings of a tier, tenant or organization block that belong to package policy, and not to
// the scheduler.
type blockExtension struct {
	attributes []attribute
	blocks     []blockSchema
	// done is called once the block is read. It may be nil.
	done func(attrRanges)
}

// readRules reads a block's scheduler settings and, in an agent's configuration, its policy.
func (r *rulesReader) readRules(b *hcl.Block, attributes []attribute) attrRanges {
	var extension blockExtension
	if r.extend != nil {
		extension = r.extend(b.Type, b.Labels[0])
	}
	found := r.reader.read(b.Body, append(attributes, extension.attributes...), extension.blocks...)
	if extension.done != nil {
		extension.done(found)
	}
	return found
}

// policyOf returns the policy settings of a named block.
func (r *agentReader) policyOf(kind, name string) blockExtension {
	rules := &r.agent.Policy
	switch kind {
	case "tier":
		return r.tierPolicy(name)
	case "organization":
		var budget policy.Budget
		return blockExtension{blocks: []blockSchema{r.budget(&budget)}, done: func(attrRanges) { putUnlessDefault(&rules.Organizations, name, budget, policy.Budget{}) }}
	}
	tenantLimits := rules.Defaults
	return blockExtension{
		attributes: slices.Concat(tenantPolicy(&tenantLimits), imagePolicy(&tenantLimits.Images), []attribute{tenantUser(&tenantLimits.User)}),
		blocks:     []blockSchema{r.budget(&tenantLimits.Budget), r.tenantVideosBlock(name)},
		done: func(found attrRanges) {
			r.checkTiersLater(tenantLimits.Tiers, found)
			r.checkUniqueUser(tenantLimits.User, found)
			putUnlessDefault(&rules.Tenants, name, tenantLimits, rules.Defaults)
		},
	}
}

// putUnlessDefault adds a map entry unless it equals the default, so that a block without limits does not change the policy.
func putUnlessDefault[V any](m *map[string]V, key string, value, defaultValue V) {
	if reflect.DeepEqual(value, defaultValue) {
		return
	}
	if *m == nil {
		*m = make(map[string]V)
	}
	(*m)[key] = value
}

func (r *agentReader) tierPolicy(name string) blockExtension {
	var tier policy.Tier
	return blockExtension{
		attributes: []attribute{
			{name: "default_max_run", set: durationBetween(&tier.DefaultMaxRun, time.Second, maxDuration), def: "`max_run`",
				doc: "The `max_run` of gangs that set none. It cannot exceed `max_run`."},
			{name: "max_run", set: durationBetween(&tier.MaxRun, time.Second, maxDuration), def: "unlimited",
				doc: "The highest `max_run` and `checkpoint.cost` that a gang may set. A gang's last checkpoint may take up to 15 minutes " +
					"more."},
			{name: "max_gpus", set: intBetween(&tier.MaxGPUs, 1, maxCount), def: "unlimited",
				doc: "The largest gang that the tier accepts, at its largest elastic size."},
			{name: "idle_timeout", set: decode.Into(&tier.IdleTimeout, attrs.IdleTimeout), def: "unlimited",
				doc: "Fails the tier's gangs when their GPUs have been [idle](../operate/monitoring.md#gpu-utilization) this long. It is at " +
					"least `30s`, and does not apply to videos. The shortest of the gang's, the tier's and the tenant's timeouts applies."},
		},
		done: func(found attrRanges) {
			if tier.MaxRun > 0 && tier.DefaultMaxRun > tier.MaxRun {
				r.errorf("default_max_run", found.at["default_max_run"], "default_max_run must not exceed max_run, which is %s.", tier.MaxRun)
			}
			putUnlessDefault(&r.agent.Policy.Tiers, name, tier, policy.Tier{})
		},
	}
}

func (r *agentReader) tenantDefaults(b *hcl.Block) {
	defaults := &r.agent.Policy.Defaults
	found := r.read(b.Body, append(tenantPolicy(defaults), imagePolicy(&defaults.Images)...), r.budget(&defaults.Budget))
	r.checkTiersLater(defaults.Tiers, found)
}

func tenantPolicy(t *policy.Tenant) []attribute {
	return []attribute{
		{name: "tiers", set: decode.Into(&t.Tiers, allowlist), def: "all",
			doc: "The tiers that the tenant may use. In a name, `*` matches any text. An empty list allows none."},
		{name: "templates", set: decode.Into(&t.Templates, allowlist), def: "all",
			doc: "The templates that the tenant may use, matched as `tiers` are. Do not allow the templates of video models, because a " +
				"prompt that is submitted in a gang is neither moderated nor billed."},
		{name: "models", set: decode.Into(&t.Models, allowlist), def: "all",
			doc: "The models that the tenant may name, matched as `tiers` are. A gang that names no model needs only its template."},
		{name: "submissions_per_minute", set: intBetween(&t.SubmissionsPerMinute, 0, maxCount), def: "0",
			doc: "The maximum rate of accepted submissions and updates, which is also the burst size. A file counts once, and a failover " +
				"resets the count. 0 is unlimited."},
		{name: "idle_timeout", set: decode.Into(&t.IdleTimeout, attrs.IdleTimeout), def: "unlimited",
			doc: "Fails the tenant's gangs when their GPUs have been [idle](../operate/monitoring.md#gpu-utilization) this long. It is " +
				"at least `30s`. In a `tenant` block, `0s` lifts the limit of `tenant_defaults`, but not that of a tier."},
		{name: "max_constraint_sets", set: intBetween(&t.MaxConstraintSets, 1, maxCount), def: fmt.Sprintf("`%d`", policy.DefaultMaxConstraintSets),
			doc: "The maximum number of different combinations of `constraints` and `volumes` among the tenant's unfinished gangs."},
		{name: "max_cpu_per_gpu", set: intBetween(&t.MaxCPUPerGPU, 0, maxCount), def: "0",
			doc: "The MHz per GPU that a gang may request with `cpu` or `cores`. A core counts as the cluster's fastest, or as 3,000 MHz " +
				"while there is no node. 0 is unlimited."},
		{name: "max_memory_per_gpu", set: decode.Into(&t.MaxMemoryPerGPU, decode.MiB(attrs.MaxMemberMiB)), def: `"0MiB"`,
			doc: "The memory per GPU that a gang may request with `memory` or `memory_max`; `0MiB` is unlimited. Set this and " +
				"`max_cpu_per_gpu` to a node's total divided by its GPUs, so that a small gang cannot strand the node's other GPUs."},
		{name: "max_non_preemptible_gpus", def: "unlimited",
			doc: "Limits the GPUs of the tenant's queued and running gangs with `preemptible = false`. An array counts the elements that " +
				"can run at once.",
			set: decode.Into(&t.MaxNonPreemptibleGPUs, decode.Pointer(decode.Between(decode.Int, 0, maxCount)))},
	}
}

// checkTiersLater checks, once the whole file is read, that each tier in an allowlist exists. A mistyped name would
// otherwise keep tenants from using the tier.
func (r *agentReader) checkTiersLater(patterns policy.Allowlist, found attrRanges) {
	for _, pattern := range patterns {
		if at, given := found.at["tiers"]; given && !strings.Contains(pattern, "*") {
			r.checkTierLater("tiers", pattern, at)
		}
	}
}

var allowlist = decode.Then(decode.Texts, func(names []string) (policy.Allowlist, error) {
	for _, name := range names {
		if !gang.IsLabel(strings.ReplaceAll(name, "*", "x")) {
			return nil, fmt.Errorf("must list names, in which * matches any text, but has %q", name)
		}
	}
	return append(policy.Allowlist{}, names...), nil
})

// budget returns the schema of a budget block. The block replaces the whole budget, so an empty one removes the default budget.
func (r *agentReader) budget(into *policy.Budget) blockSchema {
	const least, most = 1e-6, math.MaxInt32
	return blockSchema{kind: "budget",
		doc: "Limits the GPU time that [`gangd usage`](../operate/monitoring.md#usage) reports, including videos and running attempts. " +
			"When it is used up, new gangs and videos are refused, and queued gangs wait with the code `budget`. The budget in " +
			"`tenant_defaults` applies to each tenant separately. A tenant's own block replaces it entirely, so an empty block " +
			"lifts it.",
		read: func(b *hcl.Block) {
			var limit policy.Amount
			period := string(policy.Month)
			stop := true
			r.read(b.Body, []attribute{
				{name: "period", set: oneOf(&period, string(policy.Day), string(policy.Week), string(policy.Month)), def: `"month"`,
					doc: "The calendar period, in UTC, after which the budget starts anew. A week begins on Monday."},
				{name: "gpu_hours", set: floatBetween(&limit.GPUHours, least, most), def: "unlimited", doc: "The GPU time per period."},
				{name: "cost", set: floatBetween(&limit.Cost, least, most), def: "unlimited",
					doc: "The cost per period. Only the nodes of a `pool` have a price."},
				{name: "stop_running", set: boolean(&stop), def: "true",
					doc: "Also stops running gangs, even non-preemptible ones, when the budget is used up. They get up to 15 minutes to " +
						"checkpoint, and are queued again. Accepted videos always finish."},
			})
			*into = policy.Budget{Period: policy.Period(period), Limit: limit, KeepRunning: !stop}
		}}
}

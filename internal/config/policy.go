package config

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// blockExtension is what a tier, tenant or organization block may have beside the scheduler's settings.
type blockExtension struct {
	attributes []attribute
	blocks     []nested
	// done is called once the block is read. It may be nil.
	done func(places)
}

// readRules reads a block's scheduler settings and, in an agent's configuration, its policy.
func (r *rulesReader) readRules(b *hcl.Block, attributes []attribute) places {
	var more blockExtension
	if r.extend != nil {
		more = r.extend(b.Type, b.Labels[0])
	}
	found := r.in.read(b.Body, append(attributes, more.attributes...), more.blocks...)
	if more.done != nil {
		more.done(found)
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
		return blockExtension{blocks: []nested{r.budget(&budget)}, done: func(places) { put(&rules.Organizations, name, budget, policy.Budget{}) }}
	}
	tenant := rules.Defaults
	return blockExtension{
		attributes: slices.Concat(tenantPolicy(&tenant), imagePolicy(&tenant.Images), []attribute{tenantUser(&tenant.User)}),
		blocks:     []nested{r.budget(&tenant.Budget), r.videosOf(name)},
		done: func(found places) {
			r.referTiers(tenant.Tiers, found)
			r.checkOwnUser(tenant.User, found)
			put(&rules.Tenants, name, tenant, rules.Defaults)
		},
	}
}

// put omits an entry that equals its default, so that a block without limits is no change of policy.
func put[V any](m *map[string]V, key string, value, standard V) {
	if reflect.DeepEqual(value, standard) {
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
			{name: "default_max_run", set: durationBetween(&tier.DefaultMaxRun, time.Second, maxDuration)},
			{name: "max_run", set: durationBetween(&tier.MaxRun, time.Second, maxDuration)},
			{name: "max_gpus", set: numberBetween(&tier.MaxGPUs, 1, maxCount)},
			idleTimeout(&tier.IdleTimeout),
		},
		done: func(found places) {
			if tier.MaxRun > 0 && tier.DefaultMaxRun > tier.MaxRun {
				r.fault("default_max_run", found.at["default_max_run"], "default_max_run must not exceed max_run, which is %s.", tier.MaxRun)
			}
			put(&r.agent.Policy.Tiers, name, tier, policy.Tier{})
		},
	}
}

func (r *agentReader) tenantDefaults(b *hcl.Block) {
	defaults := &r.agent.Policy.Defaults
	found := r.read(b.Body, append(tenantPolicy(defaults), imagePolicy(&defaults.Images)...), r.budget(&defaults.Budget))
	r.referTiers(defaults.Tiers, found)
}

func tenantPolicy(t *policy.Tenant) []attribute {
	return []attribute{
		{name: "tiers", set: allowlist(&t.Tiers)},
		{name: "templates", set: allowlist(&t.Templates)},
		{name: "models", set: allowlist(&t.Models)},
		{name: "submissions_per_minute", set: numberBetween(&t.SubmissionsPerMinute, 0, maxCount)},
		idleTimeout(&t.IdleTimeout),
		{name: "max_constraint_sets", set: numberBetween(&t.MaxConstraintSets, 1, maxCount)},
		{name: "max_cpu_per_gpu", set: numberBetween(&t.MaxCPUPerGPU, 0, maxCount)},
		{name: "max_memory_per_gpu", set: sizeUpTo(&t.MaxMemoryPerGPU, maxMemberMiB)},
		{name: "max_non_preemptible_gpus", set: func(v cty.Value) error {
			t.MaxNonPreemptibleGPUs = new(int) // not the one of the defaults
			return numberBetween(t.MaxNonPreemptibleGPUs, 0, maxCount)(v)
		}},
	}
}

// idleTimeout accepts 0s, with which a tenant block lifts the limit of tenant_defaults.
func idleTimeout(into *time.Duration) attribute {
	return attribute{name: "idle_timeout", set: func(v cty.Value) error {
		if err := duration(into)(v); err != nil || *into == 0 {
			return err
		}
		return durationInRange(into, gang.MinIdleTimeout, gang.MaxDuration)(v)
	}}
}

// referTiers catches a mistyped tier, which would otherwise lock tenants out.
func (r *agentReader) referTiers(patterns policy.Allowlist, found places) {
	for _, pattern := range patterns {
		if at, given := found.at["tiers"]; given && !strings.Contains(pattern, "*") {
			r.referTier("tiers", pattern, at)
		}
	}
}

func allowlist(into *policy.Allowlist) func(cty.Value) error {
	return func(v cty.Value) error {
		var names []string
		err := texts(&names)(v)
		for _, name := range names {
			if !gang.IsLabel(strings.ReplaceAll(name, "*", "x")) {
				return fmt.Errorf("must list names, in which * matches any text, but has %q", name)
			}
		}
		*into = append(policy.Allowlist{}, names...)
		return err
	}
}

// budget replaces the whole budget, so an empty block lifts that of the defaults.
func (r *agentReader) budget(into *policy.Budget) nested {
	const least, most = 1e-6, math.MaxInt32
	return nested{kind: "budget", read: func(b *hcl.Block) {
		var limit policy.Amount
		period, stop := string(policy.Month), true
		r.read(b.Body, []attribute{
			{name: "period", set: oneOf(&period, string(policy.Day), string(policy.Week), string(policy.Month))},
			{name: "gpu_hours", set: fraction(&limit.GPUHours, least, most)},
			{name: "cost", set: fraction(&limit.Cost, least, most)},
			{name: "stop_running", set: boolean(&stop)},
		})
		*into = policy.Budget{Period: policy.Period(period), Limit: limit, KeepRunning: !stop}
	}}
}

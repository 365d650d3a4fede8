package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Affected summarizes the gangs that share a condition.
type Affected struct {
	first gang.ID
	count int
}

// With returns the summary with one more gang.
func (a Affected) With(g *gangs.Gang) Affected {
	a.count++
	if a.count == 1 {
		a.first = g.ID()
	}
	return a
}

func (a Affected) String() string {
	if a.count == 1 {
		return fmt.Sprintf("gang %s", a.first)
	}
	return fmt.Sprintf("gang %s and %d more", a.first, a.count-1)
}

// explainRules adds to a wait reason any relevant change of the configuration since the gang was accepted.
func (v *Reader) explainRules(g *gangs.Gang, wait *ganginfo.WaitReason) {
	if wait.Code == client.WaitQuota {
		if q := tightestQuota(v.src.Rules, g.Tenant()); q.gpus > 0 && g.SmallestSize() > q.gpus {
			wait.Detail = fmt.Sprintf("needs %d GPUs, but %s now has max_gpus = %d; it cannot start until that is raised", g.SmallestSize(), q, q.gpus)
		}
	}
	if v.tierRemoved(g.Tier()) {
		wait.Detail += fmt.Sprintf("; tier %s is no longer configured, so the gang has the lowest priority", g.Tier())
	}
}

// RuleConditions reports the quotas, tiers and guarantees that conflict with the gangs or the cluster.
func (v *Reader) RuleConditions() []ganginfo.Condition {
	return slices.Concat(v.quotaConditions(), v.tierConditions(), v.guaranteeConditions())
}

func (v *Reader) quotaConditions() (out []ganginfo.Condition) {
	quotas := make(map[string]quota)
	for _, t := range v.src.Rules.Tenants {
		quotas[t.Name] = tightestQuota(v.src.Rules, t.Name)
	}
	overQuota := make(map[string]Affected)
	for _, g := range v.src.Gangs.All() {
		if limit := quotas[g.Tenant()].gpus; limit > 0 && g.State() == gang.Queued && g.SmallestSize() > limit {
			overQuota[g.Tenant()] = overQuota[g.Tenant()].With(g)
		}
	}
	for _, tenant := range step.SortedKeys(overQuota) {
		out = append(out, ganginfo.Condition{
			Where:   "gangd",
			Problem: fmt.Sprintf("%s has max_gpus = %d, which is too low for queued %s", quotas[tenant], quotas[tenant].gpus, overQuota[tenant]),
			Remedy:  "raise max_gpus or cancel the gangs; they cannot start until then",
		})
	}
	return out
}

func (v *Reader) tierRemoved(name string) bool {
	tiers := v.src.Rules.Tiers
	return len(tiers) > 0 && !slices.ContainsFunc(tiers, func(t scheduler.Tier) bool { return t.Name == name })
}

func (v *Reader) tierConditions() (out []ganginfo.Condition) {
	byRemovedTier := make(map[string]Affected)
	for _, g := range v.src.Gangs.All() {
		if !g.State().Terminal() && v.tierRemoved(g.Tier()) {
			byRemovedTier[g.Tier()] = byRemovedTier[g.Tier()].With(g)
		}
	}
	for _, tier := range step.SortedKeys(byRemovedTier) {
		out = append(out, ganginfo.Condition{
			Where:   "gangd",
			Problem: fmt.Sprintf("tier %s is no longer configured, but is used by %s", tier, byRemovedTier[tier]),
			Remedy:  "restore the tier, or let the gangs finish at the lowest priority",
		})
	}
	return out
}

func (v *Reader) guaranteeConditions() []ganginfo.Condition {
	guaranteed := totalGuarantee(v.src.Rules)
	total := v.src.Pools.MaxGPUs()
	if guaranteed <= total || !v.Deciding() {
		return nil
	}
	return []ganginfo.Condition{{
		Where:   "gangd",
		Problem: fmt.Sprintf("tenants are guaranteed %d GPUs in total, but the cluster has %d", guaranteed, total),
		Remedy:  "lower the guaranteed values of tenants and organizations, or add nodes; the guarantees cannot all be met at once",
	}}
}

// quota is the max_gpus of a tenant or organization; 0 sets no limit.
type quota struct {
	kind, name string
	gpus       int
}

// String returns the kind and name of the quota's owner.
func (q quota) String() string { return q.kind + " " + q.name }

// tightestQuota returns the lower of a tenant's quota and its organization's.
func tightestQuota(rules *scheduler.Config, tenant string) quota {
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
func totalGuarantee(rules *scheduler.Config) int {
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

// StoreConditions reports the gangs that wait for the blob store.
func (v *Reader) StoreConditions() []ganginfo.Condition {
	var gangs Affected
	var example string
	for _, g := range v.src.Gangs.All() {
		if detail := v.storeWaitDetail(g); detail != "" {
			gangs = gangs.With(g)
			example = cmp.Or(example, detail)
		}
	}
	if gangs.count == 0 {
		return nil
	}
	return []ganginfo.Condition{{
		Where:   "blob",
		Problem: fmt.Sprintf("%s: %s", gangs, example),
		Remedy:  "restore the store, or the node's access to it; the gangs then continue",
	}}
}

package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// defaultGrace is the default grace period of every tier.
const defaultGrace = 10 * time.Second

// BuiltInTiers returns the tiers that exist without being declared, highest priority first.
func BuiltInTiers() []scheduler.Tier {
	return []scheduler.Tier{
		{Name: "interactive", Priority: 300, Preempts: []string{"production", "background"}, Grace: defaultGrace, ScaledGrace: true, ScaledProtection: true},
		{Name: "production", Priority: 200, Preempts: []string{"background"}, Grace: defaultGrace, ScaledGrace: true, ScaledProtection: true},
		{Name: "background", Priority: 100, Grace: defaultGrace, ScaledGrace: true, ScaledProtection: true, MinShare: 0.05},
	}
}

// rulesReader decodes the scheduler's tiers, tenants and models. Agents and scenarios share this schema.
type rulesReader struct {
	reader *bodyReader
	rules  *scheduler.Config
	// extend returns the further settings of a named block. It may be nil.
	extend func(kind, name string) blockExtension
	// declared holds the position of each declared name. It is keyed by the kind of name, such as "tier", and then by the name.
	declared map[string]map[string]hcl.Range
	// deferred holds the checks that need the whole file.
	deferred []func()
}

func newRulesReader(in *bodyReader, rules *scheduler.Config) rulesReader {
	rules.Tiers = BuiltInTiers()
	rules.HalfLife = time.Hour
	rules.FloodLimit = 5 * time.Minute
	rules.Reclaim = scheduler.ReclaimCheckpointable
	rules.Consolidate = true
	return rulesReader{reader: in, rules: rules, declared: map[string]map[string]hcl.Range{}}
}

// ruleBlocks returns the schemas of the blocks that configure the scheduler.
func (r *rulesReader) ruleBlocks() []blockSchema {
	return []blockSchema{
		{kind: "tier", label: "name", read: r.tier,
			doc: "Adds a [priority tier](../start/tiers.md), or changes one of the built-in tiers `interactive`, `production` " +
				"and `background`. A built-in tier keeps the settings that the block omits."},
		{kind: "organization", label: "name", read: r.organization,
			doc: "Groups tenants, which then [share](../internals/scheduling.md#fair-share) a weight, a guarantee and a quota."},
		{kind: "tenant", label: "name", read: r.tenant,
			doc: "Configures one tenant. Tenants need no block, but at most 1,000 tenants without one can have gangs or past usage at " +
				"once."},
		{kind: "fairness", read: r.fairness, doc: "Tunes [fair share](../internals/scheduling.md#fair-share) and preemption."},
		{kind: "model", label: "name", read: r.model,
			doc: "Tells the scheduler about the model that gangs name in `model`, and video models in `weights`."},
	}
}

// runDeferredChecks sorts the tiers, and then runs the checks that need the whole file.
func (r *rulesReader) runDeferredChecks() {
	slices.SortFunc(r.rules.Tiers, func(a, b scheduler.Tier) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
	})
	for _, check := range r.deferred {
		check()
	}
}

// tierNamed returns a tier's settings before its block is read: those of the built-in tier with that name, or else
// the defaults.
func (r *rulesReader) tierNamed(name string) scheduler.Tier {
	for _, t := range r.rules.Tiers {
		if t.Name == name {
			return t
		}
	}
	return scheduler.Tier{Name: name, Grace: defaultGrace, ScaledGrace: true, ScaledProtection: true}
}

// tier reads a tier block, which adds a tier or overrides a built-in one. A built-in tier keeps the settings that the
// block omits.
func (r *rulesReader) tier(b *hcl.Block) {
	name := b.Labels[0]
	if !r.declareName("tier", name, b.LabelRanges[0]) {
		return
	}
	known := r.knowsTier(name)
	t := r.tierNamed(name)
	found := r.readRules(b, []attribute{
		{name: "priority", required: !known, set: intBetween(&t.Priority, 0, maxCount), def: "300 for `interactive`, 200 for `production`, 100 for `background`",
			doc: "Tiers with a higher priority are served first. A new tier must set it."},
		{name: "preempts", set: texts(&t.Preempts), def: "for a built-in tier, the built-in tiers below it",
			doc: "The tiers whose gangs this tier may [preempt](../start/tiers.md)."},
		{name: "grace", set: duration(&t.Grace), def: "10 seconds, or longer for a slow save",
			doc: "The time that gangs preempted by this tier get to save to their nodes' disks. The default stretches to twice the " +
				"victim's save time, up to 15 minutes, if a hard stop would lose at least twice the save time, or the victim's last " +
				"attempt was lost. A value that you set is fixed. `target_wait` shortens either."},
		{name: "min_share", set: floatBetween(&t.MinShare, 0, 1), def: "0.05 for `background`, otherwise 0",
			doc: "The fraction of the healthy GPUs that the tier gets over time while it has demand, although higher tiers are waiting. " +
				"Guarantees come first. Unused share adds up to credit, which starts a wider gang and protects it for up to 15 minutes. " +
				"It preempts nothing, so the tier waits for running gangs to end. " +
				"Without a share, only `fairness.flood_limit` keeps a lower tier from starving."},
		{name: "target_wait", set: duration(&t.TargetWait),
			doc: "The target time from submission to the first step. It steers queue order, elastic size and preemption, and is the goal " +
				"of autoscaling. It also limits the wait for a victim's default protection and its save, so a victim that saves more slowly " +
				"loses its work since the last checkpoint. `gangd shares` reports how often it is met."},
		{name: "protected", set: duration(&t.Protected), def: "twice the gang's restart cost, up to 15 minutes",
			doc: "The run time, from the first step, before a gang of this tier can be preempted. By default, a gang that needs under " +
				"15 minutes to end or save also gets twice the run time that it last lost. Startup, the default protection and the save " +
				"together take at most 15 minutes. A value that you set is fixed, and higher tiers and guarantees wait for all of it."},
		{name: "lost_after", set: durationBetween(&t.LostAfter, gang.MinLostAfter, gang.MaxLostAfter), def: "15 seconds for `interactive`, 10 minutes for `background`, otherwise 2 minutes",
			doc: "How long the tier's gangs keep running on a [silent node](../operate/recovery.md#silent-nodes)."},
		{name: "lost_writer_wait", set: decode.Into(&t.LostWriterWait, durationOrUnlimited), def: `"0s"`,
			doc: "How long a gang's restart waits for its lost node to flush its [late writes](../operate/recovery.md#late-writes) or to reboot. " +
				"`\"unlimited\"` removes the time limit."},
	})
	if _, given := found.at["grace"]; given {
		t.ScaledGrace = false
	}
	if _, given := found.at["protected"]; given {
		t.ScaledProtection = false
	}
	if i := slices.IndexFunc(r.rules.Tiers, func(o scheduler.Tier) bool { return o.Name == name }); known {
		r.rules.Tiers[i] = t
	} else {
		r.rules.Tiers = append(r.rules.Tiers, t)
	}
	if at, given := found.at["preempts"]; given {
		for _, other := range t.Preempts {
			r.checkTierLater("preempts", other, at)
		}
	}
}

func (r *rulesReader) tenant(b *hcl.Block) {
	name := b.Labels[0]
	if !r.declareName("tenant", name, b.LabelRanges[0]) {
		return
	}
	t := entryFor(&r.rules.Tenants, scheduler.Tenant{Name: name, Weight: 1}, func(t scheduler.Tenant) bool { return t.Name == name })
	found := r.readRules(b, []attribute{
		{name: "organization", set: nonEmptyText(&t.Organization),
			doc: "The name of an `organization` block. A tenant without one competes as an organization of its own."},
		{name: "weight", set: factor(&t.Weight), def: "1", doc: "The tenant's fair-share weight, within its organization if it has one."},
		{name: "guaranteed", set: intBetween(&t.Guaranteed, 0, maxCount), def: "0",
			doc: "The number of GPUs that the tenant can reclaim from others by preemption. A gang that borrows any GPU beyond " +
				"its owner's guarantee can be reclaimed whole. A guarantee does not protect a tenant's gangs from its own higher tiers. " +
				"It cannot reclaim from a higher tier, or from a gang with `preemptible = false`. All guarantees shrink in proportion " +
				"while their sum exceeds the healthy GPUs."},
		{name: "max_gpus", set: intBetween(&t.MaxGPUs, 1, maxCount), def: "unlimited",
			doc: "The quota of GPUs that the tenant's gangs use at once. Further gangs wait with the code `quota`, unless they can " +
				"preempt the tenant's own gangs of a lower tier."},
	})
	if at, given := found.at["organization"]; given && t.Organization != "" {
		r.checkOrganizationLater(t.Organization, at)
	}
}

// entryFor returns the entry that a block configures. That is a new one with the defaults, unless the file amends rules
// that already have a matching entry.
func entryFor[T any](list *[]T, defaults T, matches func(T) bool) *T {
	i := slices.IndexFunc(*list, matches)
	if i < 0 {
		i = len(*list)
		*list = append(*list, defaults)
	}
	return &(*list)[i]
}

func (r *rulesReader) fairness(b *hcl.Block) {
	reclaim := string(r.rules.Reclaim)
	r.reader.read(b.Body, []attribute{
		{name: "half_life", set: duration(&r.rules.HalfLife), def: `"1h"`,
			doc: "The time after which past usage counts half. With `0s`, only current usage counts, and wide gangs do not take turns."},
		{name: "flood_limit", set: duration(&r.rules.FloodLimit), def: `"5m"`,
			doc: "How long one tenant's backlog may block other tenants in a lower tier that has no `min_share`. `0s` disables the " +
				"limit. It preempts nothing, so the lower tier still waits for running gangs to end."},
		{name: "preemption_plans_per_minute", set: intBetween(&r.rules.PlansPerMinute, 0, maxCount), def: "0",
			doc: "The maximum number of preemptions that may begin per minute. 0 is unlimited."},
		{name: "reclaim", set: oneOf(&reclaim, string(scheduler.ReclaimCheckpointed), string(scheduler.ReclaimCheckpointable), "none"), def: `"checkpointable"`,
			doc: "The gangs that may borrow reserved GPUs, and that fair share may preempt for another tenant of their tier. " +
				"`\"checkpointable\"` selects all that have a `checkpoint` block. `\"checkpointed\"` selects only those that have saved, or " +
				"are within their first `checkpoint.every`. With `\"none\"`, backfill that overruns its estimate is not preempted either. " +
				"This setting does not affect tiers or guarantees."},
		{name: "consolidate", set: boolean(&r.rules.Consolidate), def: "true",
			doc: "Moves gangs that save checkpoints, if that starts a blocked gang much sooner or puts them on much faster GPUs."},
		{name: "min_run", set: durationBetween(&r.rules.MinRun, time.Second, maxDuration), def: "8 times the gang's save and restart time, and at least 15 minutes",
			doc: "How long an attempt runs before fair share or a reservation can preempt it, or consolidation can move it. A longer " +
				"one wastes less on restarts, and makes a tenant wait longer for its share."},
	})
	r.rules.Reclaim = scheduler.Reclaim(reclaim)
	if reclaim == "none" {
		r.rules.Reclaim = scheduler.ReclaimNone
	}
}

func (r *rulesReader) model(b *hcl.Block) {
	name := b.Labels[0]
	if !r.declareName("model", name, b.LabelRanges[0]) {
		return
	}
	m := entryFor(&r.rules.Models, scheduler.Model{Name: name, Speed: map[string]float64{}}, func(m scheduler.Model) bool { return m.Name == name })
	r.reader.read(b.Body, []attribute{
		{name: "load", set: duration(&m.Load), def: "learned", doc: "The time to load the weights onto the GPUs."},
		{name: "wake", set: duration(&m.Wake), def: "learned, and until then a tenth of `load`",
			doc: "The time to move [parked](../guides/models.md#parking) weights from host RAM to the GPUs. A value above `load` counts " +
				"as `load`."},
		{name: "min_warm", set: intBetween(&m.MinWarm, 0, maxCount), def: "0",
			doc: "The number of this model's lanes that outlast `start.lane_idle`, and that other models evict only as a last resort. " +
				"gangd opens the missing ones once a gang of the model has succeeded."},
		{name: "speed", set: decode.Into(&m.Speed, decode.Map(multiplier, `{ "A100-80GB" = 0.4 }`)), def: "1 on every GPU",
			doc: "The relative speed by GPU model, such as `{ \"A100-80GB\" = 0.4 }`. Keys match as a gang's " +
				"[`gpu`](gang-file.md#gpu-models) does, but must include the memory size. The most specific key applies."},
	})
}

// errorf records an error about a field.
func (r *rulesReader) errorf(field string, at hcl.Range, format string, args ...any) {
	r.reader.diags = append(r.reader.diags, newDiagnostic(field, at, "Invalid "+field, fmt.Sprintf(format, args...)))
}

// declareName registers a name of the given kind. If the name is invalid or a duplicate, it records an error and returns false.
func (r *rulesReader) declareName(kind, name string, at hcl.Range) bool {
	if !gang.IsLabel(name) {
		r.errorf(kind, at, "Invalid name %q: use up to %d letters, digits, '.', '_', '-' and '/'.", name, gang.MaxLabelLen)
		return false
	}
	if first, taken := r.declared[kind][name]; taken {
		r.reader.diags = append(r.reader.diags, newDiagnostic(kind, at, "Duplicate "+kind,
			fmt.Sprintf("%q is already declared as a %s at %s:%d.", name, kind, first.Filename, first.Start.Line)))
		return false
	}
	if r.declared[kind] == nil {
		r.declared[kind] = map[string]hcl.Range{}
	}
	r.declared[kind][name] = at
	return true
}

// knowsTier reports whether a tier is built in or declared.
func (r *rulesReader) knowsTier(name string) bool {
	return slices.ContainsFunc(r.rules.Tiers, func(t scheduler.Tier) bool { return t.Name == name })
}

// checkTierLater checks, once the whole file is read, that the named tier exists.
func (r *rulesReader) checkTierLater(field, name string, at hcl.Range) {
	r.deferred = append(r.deferred, func() {
		if !r.knowsTier(name) {
			var names []string
			for _, t := range r.rules.Tiers {
				names = append(names, t.Name)
			}
			r.errorf(field, at, "Unknown tier %q; available: %s.", name, strings.Join(names, ", "))
		}
	})
}

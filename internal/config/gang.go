package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
)

// Defaults of a gang.
const (
	DefaultTenant       = "default"
	DefaultTier         = "production"
	DefaultInfraRetries = 3
)

// ParseGangs reads HCL with one or more gang blocks. The specifications that
// it returns are valid; any fault makes an *UnreadableError, with all faults
// that were found, or a *gang.RefusedError where all can be read and ask for
// what cannot be.
func ParseGangs(filename string, src []byte) ([]gang.Spec, error) {
	r, err := readGangs(filename, src)
	if err != nil {
		return nil, err
	}
	return r.specs, r.verdict()
}

func readGangs(filename string, src []byte) (*gangReader, error) {
	file, diags := parse(filename, src)
	r := &gangReader{sources: map[string]*hcl.File{filename: file}}
	if diags.HasErrors() {
		return nil, unreadable(diags, r.sources)
	}
	r.file(file.Body)
	if len(r.specs) == 0 && !r.diags.HasErrors() {
		at := hcl.Range{Filename: filename, Start: hcl.InitialPos, End: hcl.InitialPos}
		r.diags = append(r.diags, fault("", at, "No gang", `The file must contain at least one gang "NAME" { ... } block.`))
	}
	return r, nil
}

func (r *gangReader) file(body hcl.Body) {
	r.read(body, nil, nested{kind: "gang", label: "name",
		doc: "Describes one gang. Its name has up to 40 of `a-z`, `0-9` and `-`, and neither starts nor ends with `-`. Its ID is the " +
			"name followed by 8 unique characters. An attribute that is marked as an override needs that entry in the template's " +
			"[`allow_overrides`](template.md#task-configuration). A gang with any override gets new lanes that close when it ends, " +
			"so it always starts cold.",
		read: func(b *hcl.Block) {
			spec := newSpec("")
			spec.Name = b.Labels[0]
			r.gang(b.Body, &spec, b.DefRange, b.LabelRanges[0])
			r.specs = append(r.specs, spec)
		}})
}

// newSpec has the defaults. A gang that is submitted has no tenant of its own: who
// submits it may be one.
func newSpec(tenant string) gang.Spec {
	return gang.Spec{Tenant: tenant, Tier: DefaultTier, InfraRetries: DefaultInfraRetries}
}

// gangReader reads the one schema of a gang, from HCL and from JSON.
type gangReader struct {
	bodyReader
	sources map[string]*hcl.File
	specs   []gang.Spec
	gangs   []located // as specs
	// refusals are faults of gangs that can be read.
	refusals hcl.Diagnostics
}

// verdict says what is wrong with all that was read.
func (r *gangReader) verdict() error {
	r.checkPipeline()
	if !r.diags.HasErrors() && r.refusals.HasErrors() {
		faults := unreadable(r.refusals, r.sources)
		return fileRefusal{&gang.RefusedError{Field: fieldOf(r.refusals), Shown: faults.Error()}, r.refusals}
	}
	return unreadable(append(r.diags, r.refusals...), r.sources)
}

// gang reads what the body of a submitted gang says into spec, and checks it.
// Whole is shown for a fault of an attribute that is not there, name for one
// of the gang's name.
func (r *gangReader) gang(body hcl.Body, spec *gang.Spec, whole, name hcl.Range, more ...attribute) {
	var reuse string
	var overrides overrideReader
	more = append(slices.Grow(more, gangAttributes), overrides.attributes()...)
	more = append(more, pipelineAttributes(spec)...)
	found := r.demand(body, spec, append(more,
		attribute{name: "template", required: true, set: text(&spec.Template),
			doc: "The ID of the Nomad job that is the [template](template.md) of each member."},
		attribute{name: "reuse", set: text(&reuse), def: "`any`",
			doc: "Whose gangs may reuse its [lanes](../start/concepts.md#warm-lanes): `any`, `tenant` or `never`. With `tenant`, it gets " +
				"only lanes that no other tenant has used or ever will."},
		attribute{name: "params", set: object(&spec.Params),
			doc: "Passed unchanged to the runner, or in `GANGD_PARAMS` to a program with `protocol = \"none\"`. It can have 64 KiB as " +
				"JSON."},
		attribute{name: "labels", set: stringMap(&spec.Labels, `{ project = "search" }`),
			doc: "Up to 16 labels for filtering, such as `{ project = \"search\" }`, which viewer tokens can read too. A key has up to 63 " +
				"letters, digits and `._-/`, and a value up to 128 bytes of printable text. `gangd submit -label` adds or replaces one."},
		attribute{name: "nodes", set: texts(&spec.Nodes),
			doc: "Restricts the gang to up to 256 nodes, by name, and needs an operator's token. The gang runs there even on spot nodes " +
				"without a checkpoint, and autoscaling orders no nodes for it."},
		attribute{name: "lost_after", set: durationBetween(&spec.LostAfter, gang.MinLostAfter, gang.MaxLostAfter), def: "the tier's",
			doc: "How long the gang keeps running on a [silent node](../operate/recovery.md#silent-nodes)."},
		startTimeout(&spec.Timeouts.Start),
		stepTimeout(&spec.Timeouts.Step),
		finishTimeout(&spec.Timeouts.Finish),
		attribute{name: "idle_timeout", set: idleTimeout(&spec.IdleTimeout), def: "the operator's limit, if any",
			doc: "Fails the gang when its GPUs have been [idle](../operate/monitoring.md#gpu-utilization) this long. It is at least " +
				"`30s`, and cannot exceed the limit of the tier or tenant. Keep it longer than `step_timeout`, or a hung gang fails " +
				"instead of being retried."},
		refused("count", ofScenarios),
		refused("at", ofScenarios),
		refused("every", ofScenarios),
		refused("duration", "is only valid in scenarios: use estimate for a submitted gang"),
	), r.refusedBlock("exit", ofScenarios))
	spec.Reuse, spec.Overrides = gang.Reuse(reuse), overrides.result()
	if _, ok := found.at["name"]; !ok {
		found.at["name"] = name
	}
	r.check(spec.Validate(), found, whole)
	r.gangs = append(r.gangs, located{spec.Name, whole, found.at, overrides.sources})
}

// gangAttributes is about how many a gang has, so that their list is allocated once.
const gangAttributes = 50

const ofScenarios = "is only valid in scenarios"

// demand reads what a gang asks of a cluster, which is the same for those that
// are submitted and those of scenarios, and what else the body may have.
func (r *gangReader) demand(body hcl.Body, spec *gang.Spec, more []attribute, blocks ...nested) places {
	inner := places{at: map[string]hcl.Range{}, faulty: map[string]bool{}}
	preemptible := true
	found := r.read(body, append(more,
		attribute{name: "gpus", required: true, set: number(&spec.GPUs),
			doc: "The total number of GPUs. A submitted gang has 1 to 1,024."},
		attribute{name: "gpus_per_node", set: number(&spec.GPUsPerNode), def: "the largest divisor of `gpus` that fits a node",
			doc: "The number of GPUs of each member. It must divide `gpus`."},
		attribute{name: "gpu", set: text(&spec.GPU), def: "any one model", doc: "The [GPU model](#gpu-models), such as `H100-80GB`."},
		attribute{name: "gpu_memory", set: size(&spec.GPUMemoryMiB),
			doc: "The least memory that each GPU must have. A GPU's memory is rounded up to a whole GiB, so an H100 with 81,559 MiB " +
				"meets `80GiB`."},
		attribute{name: "tenant", set: nameOf(&spec.Tenant), def: "the token's tenant, or else `default`",
			doc: "The tenant that the gang belongs to."},
		attribute{name: "tier", set: nameOf(&spec.Tier), def: `"production"`, doc: "The priority [tier](configuration.md#tier)."},
		attribute{name: "estimate", set: duration(&spec.Estimate), def: "the template's `gangd_estimate`, else learned, else 10 minutes",
			doc: "The expected run time, which [reservations and backfill](../internals/scheduling.md#reservations-and-backfill) rely " +
				"on."},
		attribute{name: "max_run", set: duration(&spec.MaxRun), def: "the tier's `default_max_run`, or else unlimited",
			doc: "Fails the gang when its run time, summed over all attempts, reaches this limit."},
		attribute{name: "infra_retries", set: number(&spec.InfraRetries), def: "3",
			doc: "The maximum number of consecutive restarts without progress, 0 to 100, after the loss of a node or the failure of a " +
				"process. Preemptions, drains and spot reclaims do not count."},
		attribute{name: "elastic", set: sizes(&spec.Elastic),
			doc: "The run time at each of up to 64 sizes, such as `{ \"8\" = \"110s\", \"16\" = \"60s\" }`. It must include `gpus`, which is the " +
				"preferred size. Under load, the gang may start at a more efficient size."},
		attribute{name: "model", set: nameOf(&spec.Model), def: "the template's name",
			doc: "`NAME` or `NAME@VERSION` in the [model registry](../guides/models.md), or any other name. Only gangs with the same " +
				"model share warm lanes."},
		attribute{name: "preemptible", set: boolean(&preemptible), def: "true", doc: "Whether other gangs may preempt this one."},
	), append(blocks,
		nested{kind: "topology", read: func(b *hcl.Block) { inner.add("topology", r.topology(b.Body, &spec.Topology)) },
			doc: "Constrains the [placement](../internals/scheduling.md#placement) of the members in the network."},
		nested{kind: "checkpoint",
			doc: "Makes the gang resume from its newest [checkpoint](../guides/training.md#checkpoints) after a preemption, a drain, a " +
				"resize or a failure. The block may be empty. Without it, the gang starts over, and is not placed on spot nodes.",
			read: func(b *hcl.Block) {
				spec.Checkpoint = new(gang.Checkpoint)
				inner.add("checkpoint", r.checkpoint(b.Body, spec.Checkpoint, gangCheckpointAttributes(spec.Checkpoint)...))
			}},
	)...)
	spec.Pinned = !preemptible
	found.add("", inner)
	return found
}

// located is where a gang and its attributes were read.
type located struct {
	name  string
	whole hcl.Range
	at    map[string]hcl.Range
	files map[string]string // the files attribute, as written
}

func (r *gangReader) topology(body hcl.Body, into *gang.Topology) places {
	return r.read(body, []attribute{
		{name: "require", set: nameOf(&into.Require), def: "the agent's `topology.require`",
			doc: "The gang waits until all its members fit in one domain of this level, such as `leaf`. `none` lets it span datacenters."},
		{name: "prefer", set: nameOf(&into.Prefer), def: "the narrowest level",
			doc: "The level at which the search for a placement begins."},
		{name: "segment", set: numberBetween(&into.Segment, 1, maxCount),
			doc: "Keeps each group of this many consecutive members in one domain of the narrowest level. It must divide the number of " +
				"members."},
	})
}

func refused(name, why string) attribute {
	return attribute{name: name, refused: true, set: func(cty.Value) error { return errors.New(why) }}
}

func (r *gangReader) refusedBlock(kind, why string) nested {
	return nested{kind: kind, refused: true, read: func(b *hcl.Block) {
		r.diags = append(r.diags, fault(b.Type, b.DefRange, "Invalid "+b.Type, b.Type+" "+why+"."))
	}}
}

// nameOf takes a string that is not empty: one that is would be mistaken for
// an attribute that is not there.
func nameOf(into *string) func(cty.Value) error {
	return func(v cty.Value) error {
		var s string
		if err := text(&s)(v); err != nil {
			return err
		}
		if s == "" {
			return errors.New("must not be empty")
		}
		*into = s
		return nil
	}
}

// check maps the faults of a specification to where they were read. A field
// that could not be read has its fault already.
func (r *gangReader) check(faults error, found places, whole hcl.Range) {
	for _, err := range each(faults) {
		field, at, into := "", whole, &r.diags
		if f := new(gang.FieldError); errors.As(err, &f) {
			field = f.Field
			if f.Refusal {
				into = &r.refusals
			}
		}
		if found.faulty[field] {
			continue
		}
		if place, ok := found.at[field]; ok {
			at = place
		}
		*into = append(*into, fault(field, at, "Invalid "+field, fmt.Sprintf("%v.", err)))
	}
}

// each takes joined errors apart, also those that are joined in others.
func each(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, each(one)...)
		}
		return all
	}
	if err != nil {
		return []error{err}
	}
	return nil
}

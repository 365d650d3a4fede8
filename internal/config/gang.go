package config

import (
	"errors"
	"fmt"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// These are the values of attributes that a gang omits.
const (
	DefaultTenant       = "default"
	DefaultTier         = "production"
	DefaultInfraRetries = 3
)

// ParseGangs parses HCL with one or more gang blocks. If the error is nil, all specs are valid. Malformed input
// returns a *ParseError with all errors that were found. If the input is well formed but requests something
// impossible, the error is a *gang.RefusedError.
func ParseGangs(filename string, src []byte) ([]gang.Spec, error) {
	r, err := readGangs(filename, src)
	if err != nil {
		return nil, err
	}
	return r.specs, r.result()
}

// readGangFile reads the gangs of a file, which may be HCL or JSON.
func readGangFile(filename string, src []byte) (*gangReader, error) {
	if IsJSON(src) {
		return readGangsJSON(filename, src)
	}
	return readGangs(filename, src)
}

func readGangs(filename string, src []byte) (*gangReader, error) {
	file, diags := parse(filename, src)
	r := &gangReader{sources: map[string]*hcl.File{filename: file}}
	if diags.HasErrors() {
		return nil, newParseError(diags, r.sources)
	}
	r.readTopLevel(file.Body)
	if len(r.specs) == 0 && !r.diags.HasErrors() {
		at := hcl.Range{Filename: filename, Start: hcl.InitialPos, End: hcl.InitialPos}
		r.diags = append(r.diags, newDiagnostic("", at, "No gang", `The file must contain at least one gang "NAME" { ... } block.`))
	}
	return r, nil
}

func (r *gangReader) readTopLevel(body hcl.Body) {
	r.read(body, nil, blockSchema{kind: "gang", label: "name",
		doc: "Describes one gang. Its name has up to 40 of `a-z`, `0-9` and `-`, and neither starts nor ends with `-`. Its ID is the " +
			"name followed by 8 unique characters. An attribute that is marked as an override needs that entry in the template's " +
			"[`allow_overrides`](template.md#task-configuration). A gang with any override gets new processes and clean directories, " +
			"in [lanes of its own tenant](jobs.md#lane-reuse).",
		read: func(b *hcl.Block) {
			spec := newSpec("")
			spec.Name = b.Labels[0]
			r.readGang(b.Body, &attrs.Draft{Spec: &spec}, b.DefRange, b.LabelRanges[0])
			r.specs = append(r.specs, spec)
		}})
}

// newSpec returns a spec with the defaults. A submitted gang gets an empty tenant, because the submitter's token may
// determine it.
func newSpec(tenant string) gang.Spec {
	return gang.Spec{Tenant: tenant, Tier: DefaultTier, InfraRetries: DefaultInfraRetries}
}

// gangReader decodes gangs, with the same schema for HCL and JSON.
type gangReader struct {
	bodyReader
	sources   map[string]*hcl.File
	specs     []gang.Spec
	positions []gangSource // positions[i] describes specs[i]
	// refusals are the errors of well-formed gangs that request something impossible.
	refusals hcl.Diagnostics
}

// result returns the combined error for everything that was read, or nil.
func (r *gangReader) result() error {
	r.checkPipeline()
	if !r.diags.HasErrors() && r.refusals.HasErrors() {
		parseErr := newParseError(r.refusals, r.sources)
		return fileRefusal{&gang.RefusedError{Field: fieldOf(r.refusals), Formatted: parseErr.Error()}, r.refusals}
	}
	return newParseError(append(r.diags, r.refusals...), r.sources)
}

// checkPipeline checks the references between gangs. A file with more gangs than a
// submission may have is refused later, and would be slow to check.
func (r *gangReader) checkPipeline() {
	if r.diags.HasErrors() || len(r.specs) > gang.MaxBatch {
		return
	}
	if i, err := gang.Pipeline(r.specs).Check(); err != nil {
		r.reportErrors(err, attrRanges{at: r.positions[i].at}, r.positions[i].gangRange)
	}
}

const onlyInScenarios = "is only valid in scenarios"

var scenarioOnly = []attribute{
	refusedAttribute("count", onlyInScenarios),
	refusedAttribute("at", onlyInScenarios),
	refusedAttribute("every", onlyInScenarios),
	refusedAttribute("duration", onlyInScenarios+": use estimate for a submitted gang"),
}

// readGang reads and validates a submitted gang. Errors about a missing attribute point to the range gangRange.
func (r *gangReader) readGang(body hcl.Body, draft *attrs.Draft, gangRange, nameRange hcl.Range, extraAttributes ...attribute) {
	found := r.readGangBody(body, draft.Attributes(), append(extraAttributes, scenarioOnly...), r.refusedBlock("exit", onlyInScenarios))
	draft.Finish()
	if _, ok := found.at["name"]; !ok {
		found.at["name"] = nameRange
	}
	r.reportErrors(draft.Spec.Validate(), found, gangRange)
	r.positions = append(r.positions, gangSource{draft.Spec.Name, gangRange, found.at, draft.FileSources, draft.ProjectDir, draft.Include})
}

// readGangBody reads a body that has the given gang attributes from package attrs, and the extra attributes and blocks.
func (r *gangReader) readGangBody(body hcl.Body, gangAttributes []attrs.Attribute, extraAttributes []attribute, blocks ...blockSchema) attrRanges {
	inner := attrRanges{at: map[string]hcl.Range{}, invalid: map[string]bool{}}
	for _, a := range gangAttributes {
		if nestedAttributes := a.Block; nestedAttributes != nil {
			read := func(b *hcl.Block) {
				inner.add(b.Type, r.read(b.Body, appendGangAttributes(nil, nestedAttributes()...)))
			}
			blocks = append(blocks, blockSchema{kind: a.Name, doc: a.Doc, read: read})
		}
	}
	found := r.read(body, appendGangAttributes(extraAttributes, gangAttributes...), blocks...)
	found.add("", inner)
	return found
}

// gangSource holds the source positions of a gang and its attributes.
type gangSource struct {
	name      string
	gangRange hcl.Range
	at        map[string]hcl.Range
	files     map[string]string // the files attribute, as written
	project   string            // the project attribute, if it is a local path
	include   []string
}

// refusedAttribute returns an attribute for which every value is an error, with the given reason.
func refusedAttribute(name, reason string) attribute {
	return attribute{name: name, refused: true, set: func(any) error { return errors.New(reason) }}
}

func (r *gangReader) refusedBlock(kind, reason string) blockSchema {
	return blockSchema{kind: kind, refused: true, read: func(b *hcl.Block) {
		r.diags = append(r.diags, newDiagnostic(b.Type, b.DefRange, "Invalid "+b.Type, b.Type+" "+reason+"."))
	}}
}

// reportErrors converts a spec's validation errors to diagnostics at their attributes' positions. It skips fields
// that could not be decoded, which already have a diagnostic.
func (r *gangReader) reportErrors(errs error, found attrRanges, gangRange hcl.Range) {
	for _, err := range flattenErrors(errs) {
		field := ""
		at := gangRange
		into := &r.diags
		if f := new(gang.FieldError); errors.As(err, &f) {
			field = f.Field
			if f.Refusal {
				into = &r.refusals
			}
		}
		if found.invalid[field] {
			continue
		}
		if place, ok := found.at[field]; ok {
			at = place
		}
		*into = append(*into, newDiagnostic(field, at, "Invalid "+field, fmt.Sprintf("%v.", err)))
	}
}

// flattenErrors splits joined errors, recursively.
func flattenErrors(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, flattenErrors(one)...)
		}
		return all
	}
	if err != nil {
		return []error{err}
	}
	return nil
}

package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// attribute is the schema of one attribute, with the setter that decodes and stores its value. An error from set
// completes a sentence that starts with the attribute's name. A refused attribute is declared only to produce a
// helpful error, and is omitted from the list of expected attributes.
type attribute struct {
	name     string
	required bool
	refused  bool
	set      decode.Setter
	// def and doc are Markdown for docs/reference. If def is an HCL literal, a test compares it with the parser's
	// default. The type and range are not repeated here, because schema_test.go infers them from set.
	def, doc string
}

// appendGangAttributes converts entries of package attrs, which declares the attributes of a gang, and appends them
// to list. It skips the entries that are blocks.
func appendGangAttributes(list []attribute, gangAttributes ...attrs.Attribute) []attribute {
	list = slices.Grow(list, len(gangAttributes))
	for _, a := range gangAttributes {
		if a.Block == nil {
			list = append(list, attribute{name: a.Name, required: a.Required, set: a.Set, def: a.Default, doc: a.Doc})
		}
	}
	return list
}

// blockSchema is the schema of one kind of nested block.
type blockSchema struct {
	kind    string
	refused bool
	// label names the block's single label, and is empty if it has none. A block without a label may occur only once,
	// unless many is set.
	label string
	many  bool
	read  func(*hcl.Block)
	// doc is for docs/reference, in Markdown.
	doc string
}

// bodyReader decodes HCL bodies and collects their diagnostics.
type bodyReader struct {
	diags hcl.Diagnostics
	// observe, if set, is called with the schema of each body. A schema exists only while its body is being read.
	observe func(hcl.Body, []attribute, []blockSchema)
	// checkRemoved enables the errors for settings that package removed lists. It is set for agent configurations and
	// scenarios, but not for gang files.
	checkRemoved bool
	// path holds the types of the blocks that enclose the body being read.
	path []string
}

// attrRanges records the source range of each attribute that was read, and which attributes were invalid or are missing.
type attrRanges struct {
	at      map[string]hcl.Range
	invalid map[string]bool
}

// add merges in the attributes of a nested body. If both bodies have an attribute of the same name, the outer one
// takes precedence. Unless block is empty, each nested attribute is also recorded as BLOCK.NAME.
func (r attrRanges) add(block string, inner attrRanges) {
	for name, at := range inner.at {
		if block != "" {
			r.at[block+"."+name] = at
		}
		if _, known := r.at[name]; !known {
			r.at[name] = at
		}
	}
	for name, invalid := range inner.invalid {
		r.invalid[name] = r.invalid[name] || invalid
	}
}

// read decodes one body. Attributes are set in the order of the schema, so that errors are reported in a stable order.
func (r *bodyReader) read(body hcl.Body, attributes []attribute, blocks ...blockSchema) attrRanges {
	if r.observe != nil {
		r.observe(body, attributes, blocks)
	}
	body = r.rejectRemoved(body)
	schema := &hcl.BodySchema{Attributes: make([]hcl.AttributeSchema, 0, len(attributes)), Blocks: make([]hcl.BlockHeaderSchema, 0, len(blocks))}
	for _, a := range attributes {
		schema.Attributes = append(schema.Attributes, hcl.AttributeSchema{Name: a.name, Required: a.required})
	}
	for _, block := range blocks {
		header := hcl.BlockHeaderSchema{Type: block.kind}
		if block.label != "" {
			header.LabelNames = []string{block.label}
		}
		schema.Blocks = append(schema.Blocks, header)
	}
	content, diags := body.Content(schema)
	if len(diags) > 0 {
		_, _, known := body.PartialContent(schema)
		for _, unknown := range diags[len(known):] { // the extra diagnostics from Content are about unknown names
			unknown.Detail = improveSuggestion(unknown.Detail, attributes, blocks) + "\n" + describeExpected(attributes, blocks)
		}
	}
	r.diags = append(r.diags, diags...)

	found := attrRanges{at: map[string]hcl.Range{}, invalid: map[string]bool{}}
	for _, a := range attributes {
		got, ok := content.Attributes[a.name]
		if !ok {
			if a.required {
				found.invalid[a.name] = true
			}
			continue
		}
		found.at[a.name] = got.Expr.Range()
		found.invalid[a.name] = !r.set(a, got)
	}
	for _, block := range blocks {
		r.readBlocks(block, content.Blocks.OfType(block.kind))
	}
	return found
}

// describeExpected lists the valid attributes and blocks of a body, for an error message.
func describeExpected(attributes []attribute, blocks []blockSchema) string {
	var names []string
	for _, a := range attributes {
		if !a.refused {
			names = append(names, a.name)
		}
	}
	for _, block := range blocks {
		switch {
		case block.refused:
		case block.label != "":
			names = append(names, fmt.Sprintf("%s %q { }", block.kind, strings.ToUpper(block.label)))
		default:
			names = append(names, block.kind+" { }")
		}
	}
	return "Expected here: " + strings.Join(names, ", ") + "."
}

// set decodes and stores an attribute's value, and reports whether it was valid.
func (r *bodyReader) set(a attribute, parsed *hcl.Attribute) bool {
	value, diags := parsed.Expr.Value(nil)
	if diags.HasErrors() {
		r.diags = append(r.diags, diags...)
		return false
	}
	if err := a.set(plainValue(value)); err != nil {
		r.diags = append(r.diags, newDiagnostic(a.name, parsed.Expr.Range(), "Invalid "+a.name, fmt.Sprintf("%s %v.", a.name, err)))
		return false
	}
	return true
}

// readBlocks reads all blocks of one kind, and reports a duplicate of a block that may occur only once.
func (r *bodyReader) readBlocks(schema blockSchema, found hcl.Blocks) {
	for i, block := range found {
		if i > 0 && schema.label == "" && !schema.many {
			r.diags = append(r.diags, newDiagnostic(schema.kind, block.DefRange, "Duplicate "+schema.kind+" block",
				fmt.Sprintf("Only one is allowed; the first is at %s:%d.", found[0].DefRange.Filename, found[0].DefRange.Start.Line)))
			continue
		}
		r.path = append(r.path, schema.kind)
		schema.read(block)
		r.path = r.path[:len(r.path)-1]
	}
}

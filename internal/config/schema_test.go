package config

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

type schemaObserver = func(hcl.Body, []attribute, []blockSchema)

// fileFormat is a kind of HCL file. Its example has every block once, with as few attributes as is valid.
type fileFormat struct {
	page, example string
	read          func(hcl.Body, schemaObserver) (any, hcl.Diagnostics)
}

var (
	agentFormat = fileFormat{"configuration.md", "agent.hcl", func(body hcl.Body, observe schemaObserver) (any, hcl.Diagnostics) {
		r := newAgentReader()
		r.observe = observe
		r.readTopLevel(body)
		return r.agent, r.diags
	}}
	gangFormat = fileFormat{"gang-file.md", "gang.hcl", func(body hcl.Body, observe schemaObserver) (any, hcl.Diagnostics) {
		r := &gangReader{bodyReader: bodyReader{observe: observe}}
		r.readTopLevel(body)
		return r.specs, append(r.diags, r.refusals...)
	}}
	scenarioFormat = fileFormat{"scenario.md", "scenario.hcl", func(body hcl.Body, observe schemaObserver) (any, hcl.Diagnostics) {
		r := newScenarioReader()
		r.observe = observe
		r.readTopLevel(body)
		return r.scenario, append(r.diags, r.refusals...)
	}}
)

// schemaBlock is a block as the parser declares it, without the refused attributes and blocks.
type schemaBlock struct {
	blockSchema
	page, path string
	attributes []attribute
	// body is the block's body in the example file.
	body *hclsyntax.Body
}

func joinPath(block, name string) string { return strings.TrimPrefix(block+"."+name, ".") }

// schema reads the example, and returns the file's own body, followed by all blocks, parents first.
func (f fileFormat) schema(t *testing.T) []schemaBlock {
	t.Helper()
	name := "testdata/reference/" + f.example
	src, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	attributes := make(map[hcl.Body][]attribute)
	children := make(map[hcl.Body][]blockSchema)
	file, diags := parse(name, src)
	if !diags.HasErrors() {
		_, diags = f.read(file.Body, func(body hcl.Body, a []attribute, n []blockSchema) {
			attributes[body] = slices.DeleteFunc(slices.Clone(a), func(a attribute) bool { return a.refused })
			children[body] = slices.DeleteFunc(slices.Clone(n), func(n blockSchema) bool { return n.refused })
		})
	}
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	var all []schemaBlock
	var walk func(n blockSchema, path string, body *hclsyntax.Body)
	walk = func(n blockSchema, path string, body *hclsyntax.Body) {
		all = append(all, schemaBlock{n, f.page, path, attributes[body], body})
		for _, child := range children[body] {
			if !slices.ContainsFunc(body.Blocks, func(b *hclsyntax.Block) bool { return b.Type == child.kind }) {
				t.Fatalf("add the block %s to %s", joinPath(path, child.kind), name)
			}
		}
		for _, b := range body.Blocks { // the example sets the order of the page
			i := slices.IndexFunc(children[body], func(n blockSchema) bool { return n.kind == b.Type })
			walk(children[body][i], joinPath(path, b.Type), b.Body)
		}
	}
	walk(blockSchema{}, "", file.Body.(*hclsyntax.Body))
	return all
}

// literalDefault returns the attribute's default as an HCL expression, or nil if the default is given in words.
func literalDefault(a attribute) hclsyntax.Expression {
	expr, diags := hclsyntax.ParseExpression([]byte(a.def), a.name, hcl.InitialPos)
	if diags.HasErrors() || len(expr.Variables()) > 0 {
		return nil
	}
	return expr
}

func TestSchema_WritingADefaultChangesNothing(t *testing.T) {
	for _, f := range []fileFormat{agentFormat, gangFormat, scenarioFormat} {
		blocks := f.schema(t)
		file := blocks[0].body
		want, _ := f.read(file, nil)
		for _, b := range blocks {
			for _, a := range b.attributes {
				expr := literalDefault(a)
				if expr == nil {
					continue
				}
				if b.body.Attributes[a.name] != nil {
					t.Fatalf("%s: remove %s, so that its default is tested", f.example, joinPath(b.path, a.name))
				}
				b.body.Attributes[a.name] = &hclsyntax.Attribute{Name: a.name, Expr: expr}
				if got, diags := f.read(file, nil); diags.HasErrors() || !reflect.DeepEqual(got, want) {
					t.Errorf("%s: %s = %s is not the default: %v", f.page, joinPath(b.path, a.name), a.def, diags)
				}
				delete(b.body.Attributes, a.name)
			}
		}
	}
}

// errorFor returns the attribute's error message for a value, or "" if the value is valid.
func errorFor(a attribute, v cty.Value) string {
	if err := a.set(plainValue(v)); err != nil {
		return err.Error()
	}
	return ""
}

// valueType infers an attribute's type and range from its errors, so that the manual cannot differ from them.
func valueType(t *testing.T, a attribute) string {
	notBool := errorFor(a, cty.True)
	notText := errorFor(a, cty.StringVal("?"))
	errorMatches := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(notBool) }
	orList := func(element cty.Value) string {
		if errorFor(a, cty.TupleVal([]cty.Value{element})) == "" {
			return " or list"
		}
		return ""
	}
	switch _, choices, enumerated := strings.Cut(notText, "one of "); {
	case notBool == "" && notText == "":
		return "any type"
	case notBool == "":
		return "bool"
	case enumerated:
		return "one of " + strings.ReplaceAll(choices, `"`, "`")
	case errorMatches("a duration"):
		return "duration" + valueRange(a, cty.StringVal("0s"), cty.StringVal("3650d"))
	case errorMatches("a size"):
		return "size" + valueRange(a, cty.StringVal("999999TiB"))
	case errorMatches("a number") && strings.Contains(errorFor(a, cty.NumberFloatVal(0.5)), "whole"):
		return "integer" + orList(cty.NumberIntVal(1)) + valueRange(a, cty.NumberIntVal(-1))
	case errorMatches("a number"):
		return "number" + valueRange(a, cty.NumberIntVal(-1))
	case errorMatches(`an object|the form [^\[]`):
		return "object" + orList(cty.StringVal("sha256:"+strings.Repeat("0", 64))) // an upload's ID
	case errorMatches(`a list|the form \[`):
		return "list"
	case errorMatches("in quotes|a URL"):
		return "string"
	}
	t.Errorf("%s: cannot tell the type from the error %q", a.name, notBool)
	return ""
}

var boundsInError = regexp.MustCompile(`must be (?:between (\S+) and (\S+)|at least (\S+)|at most (\S+))$`)

// valueRange returns the bounds that the errors for extreme values name.
func valueRange(a attribute, extremes ...cty.Value) string {
	var low, high string
	for _, v := range extremes {
		if m := boundsInError.FindStringSubmatch(errorFor(a, v)); m != nil {
			low = max(low, readable(m[1]+m[3]))
			high = max(high, readable(m[2]+m[4]))
		}
	}
	switch {
	case low != "" && high != "" && high != readable(maxDuration.String()): // the manual states the maximum duration only once
		return ", " + low + " to " + high
	case low != "":
		return ", at least " + low
	case high != "":
		return ", at most " + high
	}
	return ""
}

// readable rewrites 1e+06 as 1,000,000, and 720h0m0s as 30d.
func readable(bound string) string {
	if n, err := strconv.ParseFloat(bound, 64); err == nil {
		whole, decimals, _ := strings.Cut(strconv.FormatFloat(n, 'f', -1, 64), ".")
		for i := len(whole) - 3; i > 0; i -= 3 {
			whole = whole[:i] + "," + whole[i:]
		}
		return strings.TrimSuffix(whole+"."+decimals, ".")
	}
	bound = strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(bound)
	if hours, err := strconv.Atoi(strings.TrimSuffix(bound, "h")); err == nil && hours > 24 && hours%24 == 0 {
		return strconv.Itoa(hours/24) + "d"
	}
	return bound
}

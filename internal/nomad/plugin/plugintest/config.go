package plugintest

import (
	"fmt"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hcldec"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty/msgpack"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/hclspecpb"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// Config returns the configuration that Nomad sends for a block that contains the given HCL. It fails the test if the
// schema rejects the HCL.
func Config(t testing.TB, spec *schema.Spec, text string) plugin.Config {
	t.Helper()
	config, err := ParseConfig(spec, text)
	if err != nil {
		t.Fatalf("parse configuration: %v", err)
	}
	return config
}

// ParseConfig is like Config, but returns the diagnostics that an operator would see as an error.
func ParseConfig(spec *schema.Spec, text string) (plugin.Config, error) {
	return encode(spec, func() (*hcl.File, hcl.Diagnostics) {
		return hclsyntax.ParseConfig([]byte(text), "config.hcl", hcl.InitialPos)
	})
}

// ParseBlock is like ParseConfig for a task's config block, which Nomad stores as JSON and parses with HCL's JSON syntax.
func ParseBlock(spec *schema.Spec, text []byte) (plugin.Config, error) {
	return encode(spec, func() (*hcl.File, hcl.Diagnostics) { return hcljson.Parse(text, "config.json") })
}

func encode(spec *schema.Spec, parse func() (*hcl.File, hcl.Diagnostics)) (plugin.Config, error) {
	decoder, err := decoderSpec(spec)
	if err != nil {
		return nil, fmt.Errorf("the schema itself is wrong: %w", err)
	}
	file, diagnostics := parse()
	if diagnostics.HasErrors() {
		return nil, diagnostics
	}
	value, diagnostics := hcldec.Decode(file.Body, decoder, nil)
	if diagnostics.HasErrors() {
		return nil, diagnostics
	}
	return msgpack.Marshal(value, value.Type())
}

// decoderSpec converts a schema to an hcldec specification, as Nomad does.
func decoderSpec(spec *schema.Spec) (hcldec.Spec, error) {
	switch block := spec.GetBlock().(type) {
	case *hclspecpb.Spec_Object:
		object := hcldec.ObjectSpec{}
		for name, field := range block.Object.GetAttributes() {
			nested, err := decoderSpec(field)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			object[name] = nested
		}
		return object, nil
	case *hclspecpb.Spec_Default:
		primary, err := decoderSpec(block.Default.GetPrimary())
		if err != nil {
			return nil, fmt.Errorf("primary: %w", err)
		}
		fallback, err := decoderSpec(block.Default.GetDefault())
		if err != nil {
			return nil, fmt.Errorf("default: %w", err)
		}
		return &hcldec.DefaultSpec{Primary: primary, Default: fallback}, nil
	case *hclspecpb.Spec_Attr:
		return attrSpec(block.Attr)
	case *hclspecpb.Spec_Literal:
		return literalSpec(block.Literal)
	case *hclspecpb.Spec_BlockAttrs:
		return blockAttrsSpec(block.BlockAttrs)
	}
	return nil, fmt.Errorf("there is no specification in %v", spec)
}

func attrSpec(attr *hclspecpb.Attr) (hcldec.Spec, error) {
	expression, err := parseExpression(attr.GetType())
	if err != nil {
		return nil, err
	}
	attrType, diagnostics := typeexpr.TypeConstraint(expression)
	if diagnostics.HasErrors() {
		return nil, diagnostics
	}
	return &hcldec.AttrSpec{Name: attr.GetName(), Type: attrType, Required: attr.GetRequired()}, nil
}

func literalSpec(literal *hclspecpb.Literal) (hcldec.Spec, error) {
	expression, err := parseExpression(literal.GetValue())
	if err != nil {
		return nil, err
	}
	value, diagnostics := expression.Value(nil)
	if diagnostics.HasErrors() {
		return nil, diagnostics
	}
	return &hcldec.LiteralSpec{Value: value}, nil
}

func parseExpression(text string) (hcl.Expression, error) {
	expression, diagnostics := hclsyntax.ParseExpression([]byte(text), "schema", hcl.InitialPos)
	if diagnostics.HasErrors() {
		return nil, fmt.Errorf("%q: %w", text, diagnostics)
	}
	return expression, nil
}

func blockAttrsSpec(attrs *hclspecpb.BlockAttrs) (hcldec.Spec, error) {
	element, err := attrSpec(&hclspecpb.Attr{Type: attrs.GetType()})
	if err != nil {
		return nil, err
	}
	return &hcldec.BlockAttrsSpec{
		TypeName: attrs.GetName(), ElementType: element.(*hcldec.AttrSpec).Type, Required: attrs.GetRequired(),
	}, nil
}

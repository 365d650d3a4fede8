// Package schema describes to Nomad what a plugin's or a task's configuration
// may contain. A [Spec] is a specification in the sense of hcldec of
// github.com/hashicorp/hcl/v2, which Nomad applies to the operator's HCL.
//
//	schema.Object(schema.Fields{
//		"image":   schema.Attr("image", schema.String, true),
//		"args":    schema.Attr("args", "list(string)", false),
//		"timeout": schema.Default(schema.Attr("timeout", schema.String, false), schema.Literal(`"30s"`)),
//	})
package schema

import "github.com/gangd/gangd/internal/nomad/plugin/proto/hclspecpb"

// Spec is one specification, as it goes over the wire.
type Spec = hclspecpb.Spec

// Fields are the parts of an object by the names they get in the result.
type Fields map[string]*Spec

// Simple types for [Attr] and [BlockAttrs]. Composed ones are written as in
// HCL: "list(string)", "map(number)".
const (
	String = "string"
	Number = "number"
	Bool   = "bool"
)

// Object is a value with named parts, the usual outermost specification.
func Object(fields Fields) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Object{Object: &hclspecpb.Object{Attributes: fields}}}
}

// Attr is the attribute called name, of an HCL type.
func Attr(name, hclType string, required bool) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Attr{Attr: &hclspecpb.Attr{Name: name, Type: hclType, Required: required}}}
}

// Literal is a fixed value, written as an HCL expression: a string needs its quotes.
func Literal(expression string) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Literal{Literal: &hclspecpb.Literal{Value: expression}}}
}

// Default is primary, or fallback where primary is absent or null.
func Default(primary, fallback *Spec) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Default{Default: &hclspecpb.Default{Primary: primary, Default: fallback}}}
}

// BlockAttrs is the block called name with attributes of any names and of one
// HCL type, as a map.
func BlockAttrs(name, hclType string, required bool) *Spec {
	return &Spec{Block: &hclspecpb.Spec_BlockAttrs{
		BlockAttrs: &hclspecpb.BlockAttrs{Name: name, Type: hclType, Required: required},
	}}
}

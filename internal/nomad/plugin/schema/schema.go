// Package schema builds the schemas that describe a plugin's or a task's configuration to Nomad. A [Spec] corresponds
// to an hcldec specification of github.com/hashicorp/hcl/v2, which Nomad applies to the operator's HCL.
//
//	schema.Object(schema.Fields{
//		"image":   schema.Attr("image", schema.String, true),
//		"args":    schema.Attr("args", "list(string)", false),
//		"timeout": schema.Default(schema.Attr("timeout", schema.String, false), schema.Literal(`"30s"`)),
//	})
package schema

import "github.com/gangd/gangd/internal/nomad/plugin/proto/hclspecpb"

// Spec is a specification in its wire format.
type Spec = hclspecpb.Spec

// Fields maps the field names of a decoded object to their specifications.
type Fields map[string]*Spec

// Primitive types for [Attr] and [BlockAttrs]. Collection types are written as in HCL: "list(string)", "map(number)".
const (
	String = "string"
	Number = "number"
	Bool   = "bool"
)

// Object specifies an object with named fields. It is usually the outermost specification.
func Object(fields Fields) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Object{Object: &hclspecpb.Object{Attributes: fields}}}
}

// Attr specifies an attribute with the given name and HCL type.
func Attr(name, hclType string, required bool) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Attr{Attr: &hclspecpb.Attr{Name: name, Type: hclType, Required: required}}}
}

// Literal specifies a constant, written as an HCL expression. A string must include its quotes.
func Literal(expression string) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Literal{Literal: &hclspecpb.Literal{Value: expression}}}
}

// Default specifies the value of primary, or of fallback if primary is absent or null.
func Default(primary, fallback *Spec) *Spec {
	return &Spec{Block: &hclspecpb.Spec_Default{Default: &hclspecpb.Default{Primary: primary, Default: fallback}}}
}

// BlockAttrs specifies a block whose attributes have arbitrary names and one HCL type. It decodes to a map.
func BlockAttrs(name, hclType string, required bool) *Spec {
	return &Spec{Block: &hclspecpb.Spec_BlockAttrs{
		BlockAttrs: &hclspecpb.BlockAttrs{Name: name, Type: hclType, Required: required},
	}}
}

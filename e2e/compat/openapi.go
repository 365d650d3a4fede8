package compat

import (
	"fmt"
	"slices"

	"github.com/getkin/kin-openapi/openapi3"
)

// maxSchemaDepth limits the walk of a recursive schema.
const maxSchemaDepth = 12

// API lists the routes, parameters, JSON fields, types and enumeration values of an OpenAPI document, sorted. It
// ignores schema names and descriptions.
func API(document []byte) ([]string, error) {
	doc, err := openapi3.NewLoader().LoadFromData(document)
	if err != nil {
		return nil, fmt.Errorf("load the OpenAPI document: %w", err)
	}
	var out []string
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			route := method + " " + path
			out = append(out, route+" is "+op.OperationID)
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				out = append(out, route+" "+p.Value.In+" "+p.Value.Name)
			}
			if op.RequestBody != nil {
				out = append(out, contentFacts(route+" request", op.RequestBody.Value.Content)...)
			}
			for status, response := range op.Responses.Map() {
				out = append(out, contentFacts(route+" "+status, response.Value.Content)...)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

func contentFacts(at string, content openapi3.Content) []string {
	out := []string{at}
	for mediaType, body := range content {
		out = append(out, schemaFacts(at+" "+mediaType+" ", body.Schema, 0)...)
	}
	return out
}

func schemaFacts(at string, ref *openapi3.SchemaRef, depth int) []string {
	out := []string{at}
	if ref == nil || depth > maxSchemaDepth {
		return out
	}
	s := ref.Value
	for _, kind := range s.Type.Slice() {
		out = append(out, at+": "+kind)
	}
	for _, value := range s.Enum {
		out = append(out, fmt.Sprintf("%s = %v", at, value))
	}
	for name, property := range s.Properties {
		out = append(out, schemaFacts(at+"."+name, property, depth+1)...)
	}
	for _, element := range []*openapi3.SchemaRef{s.Items, s.AdditionalProperties.Schema} {
		if element != nil {
			out = append(out, schemaFacts(at+"[]", element, depth+1)...)
		}
	}
	for _, variant := range slices.Concat(s.AnyOf, s.OneOf, s.AllOf) {
		out = append(out, schemaFacts(at, variant, depth+1)...)
	}
	return out
}

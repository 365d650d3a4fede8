package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// schemas builds the JSON schemas of Go types. A struct's schema is a named component, which other schemas refer to.
type schemas struct {
	components map[string]*jsonschema.Schema
	types      map[string]reflect.Type
	// custom has the schemas of types whose JSON form differs from their Go type.
	custom map[reflect.Type]*jsonschema.Schema
	err    error
}

func newSchemas() *schemas {
	s := &schemas{components: make(map[string]*jsonschema.Schema), types: make(map[string]reflect.Type), custom: map[reflect.Type]*jsonschema.Schema{
		reflect.TypeFor[int64]():           {Type: "integer", Format: "int64"},
		reflect.TypeFor[time.Duration]():   {Type: "integer", Format: "int64"},
		reflect.TypeFor[client.Duration](): {Type: "string", Pattern: durationPattern, Examples: []any{"90s", "1h30m", "7d"}},
		reflect.TypeFor[client.Seconds]():  {Types: []string{"string", "integer"}},
		reflect.TypeFor[json.RawMessage](): {Description: "Arbitrary JSON"},
	}}
	for t, values := range enumerations {
		s.custom[t] = &jsonschema.Schema{Type: "string", Enum: values}
	}
	s.custom[reflect.TypeFor[client.VideoStage]()] = &jsonschema.Schema{Type: "string", Enum: statesOf(video.Transitions())}
	return s
}

// publishedNames pins schema names that differ from their Go types, because
// generated clients depend on them.
var publishedNames = map[reflect.Type]string{
	reflect.TypeFor[client.Gang]():            "Status",
	reflect.TypeFor[client.GangRequest]():     "GangFile",
	reflect.TypeFor[client.Explanation]():     "Outlook",
	reflect.TypeFor[client.SavedCheckpoint](): "Saved",
	reflect.TypeFor[client.MemberResources](): "Need",
	reflect.TypeFor[client.NodeResources]():   "RoomStatus",
	reflect.TypeFor[client.Resources]():       "Room",
	reflect.TypeFor[client.TokenRequest]():    "NewToken",
	reflect.TypeFor[client.CreatedToken]():    "MadeToken",
	reflect.TypeFor[client.VideoError]():      "Failure",
}

func schemaName(t reflect.Type) string { return cmp.Or(publishedNames[t], t.Name()) }

// schemaRef returns a reference to the schema of a struct type. It builds that schema on first use.
func (s *schemas) schemaRef(t reflect.Type) *jsonschema.Schema {
	name := schemaName(t)
	ref := &jsonschema.Schema{Ref: "#/components/schemas/" + name}
	if existing := s.types[name]; existing != nil {
		if existing != t {
			s.err = fmt.Errorf("%s and %s have the same name", existing, t)
		}
		return ref
	}
	s.types[name] = t
	known := maps.Clone(s.custom)
	embedded := []reflect.Type{}
	for _, field := range reflect.VisibleFields(t) {
		inner := field.Type
		for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, inner.Kind()) && known[inner] == nil {
			inner = inner.Elem()
		}
		switch {
		case field.Anonymous:
			embedded = append(embedded, inner) // its fields are promoted to t
		case inner.Kind() == reflect.Struct:
			known[inner] = s.schemaRef(inner)
		}
	}
	for _, inner := range embedded {
		delete(known, inner)
	}
	schema, err := jsonschema.ForType(t, &jsonschema.ForOptions{TypeSchemas: known})
	if err != nil {
		s.err = err
		return ref
	}
	schema.AdditionalProperties = nil // later releases may add fields
	for name, property := range schema.Properties {
		schema.Properties[name] = restrictNull(property, slices.Contains(schema.Required, name))
	}
	addRules(t, schema)
	s.components[name] = schema
	return ref
}

// restrictNull allows null only for a required pointer field. An optional field is omitted instead, and a list is never null.
func restrictNull(p *jsonschema.Schema, required bool) *jsonschema.Schema {
	if !slices.Contains(p.Types, "null") {
		return p
	}
	nonNull := slices.DeleteFunc(slices.Clone(p.Types), func(t string) bool { return t == "null" })
	p.Types = nil
	if len(nonNull) == 1 {
		p.Type = nonNull[0]
	}
	if !required || p.Type == "array" {
		return p
	}
	description := p.Description
	p.Description = ""
	return &jsonschema.Schema{AnyOf: []*jsonschema.Schema{p, {Type: "null"}}, Description: description}
}

// content returns the OpenAPI content of a body, by media type.
func (s *schemas) content(body any) object {
	switch body := body.(type) {
	case rest.Form:
		out := s.jsonContent(body.Of)
		out["multipart/form-data"] = object{"schema": s.formSchema(reflect.TypeOf(body.Of))}
		return out
	case rest.File:
		out := make(object)
		for _, kind := range body {
			out[kind] = object{}
		}
		return out
	case rest.Events:
		s.schemaRef(reflect.TypeOf(body.Of))
		text := fmt.Sprintf("id: 1\nevent: status\ndata: {...}\n\nThe data of a status or done event is a %s object.", schemaName(reflect.TypeOf(body.Of)))
		return object{"text/event-stream": object{"schema": object{"type": "string", "description": text}}}
	case client.GangRequest:
		single := s.schemaRef(reflect.TypeOf(body))
		return object{
			"application/json": object{"schema": object{"oneOf": []any{single, object{"type": "array", "items": single, "minItems": 1}}}, "example": examples[reflect.TypeOf(body)]},
			"application/hcl":  object{"schema": object{"type": "string"}},
		}
	}
	return s.jsonContent(body)
}

func (s *schemas) jsonContent(body any) object {
	t := reflect.TypeOf(body)
	media := object{"schema": s.schemaRef(t)}
	if example, ok := examples[t]; ok {
		media["example"] = example
	}
	return object{"application/json": media}
}

// formSchema returns the schema of a multipart form with a type's fields. In a form, the image is a file.
func (s *schemas) formSchema(t reflect.Type) *jsonschema.Schema {
	s.schemaRef(t)
	schema := s.components[schemaName(t)]
	if schema == nil || schema.Properties["input_reference"] == nil {
		return s.schemaRef(t)
	}
	out := *schema
	out.Properties = maps.Clone(schema.Properties)
	out.Properties["input_reference"] = &jsonschema.Schema{Type: "string", Format: "binary", Description: "First frame: a JPEG, PNG, WebP, AVIF or HEIC image of up to 10 MiB"}
	return &out
}

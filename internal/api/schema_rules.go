package api

import (
	"fmt"
	"maps"
	"reflect"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

// These patterns may accept more than the handlers do, but must never accept less.
const (
	durationPattern = `^[-+]?(0|([0-9.]+(ns|us|µs|μs|ms|s|m|h|d))+)$`
	sizePattern     = `^[0-9]+(\.[0-9]+)? ?[MGT]i?B$`
	datePattern     = `^([0-9]{4}-[0-9]{2}(-[0-9]{2})?)?$`
)

var (
	namePattern = fmt.Sprintf(`^[a-z0-9]([a-z0-9-]{0,%d}[a-z0-9])?`, gang.MaxNameLen-2)
	idPattern   = fmt.Sprintf(`%s-[0-9a-v]{%d}$`, namePattern, gang.UniqueLen)
)

// addRules adds the limits of a request that its Go type cannot express.
func addRules(t reflect.Type, s *jsonschema.Schema) {
	p := s.Properties
	between := func(field string, minimum, maximum float64) {
		p[field].Minimum = &minimum
		p[field].Maximum = &maximum
	}
	oneOf := func(field string, values ...string) {
		p[field].Enum = convertAll(values, func(v string) any { return v })
	}
	switch reflect.Zero(t).Interface().(type) {
	case client.GangRequest:
		p["name"].Pattern = namePattern + "$"
		p["array"].Pattern = `^\s*[0-9][-0-9,:%\s]*$`
		p["memory"].Pattern = sizePattern
		p["memory_max"].Pattern = sizePattern
		p["gpu_memory"].Pattern = sizePattern
		p["template"].MinLength = new(1)
		p["cpu"].Minimum = new(1.0)
		p["cores"].Minimum = new(1.0)
		between("gpus", 1, gang.MaxGPUs)
		between("gpus_per_node", 0, gang.MaxGPUs)
		between("members_per_node", 1, gang.MaxGPUs)
		between("infra_retries", 0, gang.MaxRetries)
		oneOf("processes", "gpu", "node")
	case client.CheckpointRequest:
		p["settle"].Examples = []any{"2s"}
		p["marker"].MinLength = new(1)
		p["resume_from"].Pattern = idPattern
		oneOf("signal", gang.CheckpointSignals...)
		oneOf("stop_signal", gang.CheckpointSignals...)
		oneOf("layout", gang.CheckpointLayouts...)
		oneOf("keep", gang.CheckpointKeeps...)
	case client.CancelRequest:
		p["ids"].MinItems = new(1)
		p["ids"].MaxItems = new(client.MaxCancelIDs)
		p["ids"].Items.Pattern = idPattern
	case client.UpdateRequest:
		s.MinProperties = new(1)
	case client.Reorder:
		s.MinProperties = new(1)
		p["to"].Pattern = `^(first|last)?$`
	case client.StopRequest:
		p["timeout_ms"].Minimum = new(0.0)
	case client.TokenRequest:
		between("ttl_ms", 0, float64(maxTokenTTL.Milliseconds()))
	case client.RolloutRequest:
		between("percent", 0, 100)
	case client.PrefetchRequest:
		p["count"].Minimum = new(0.0)
	}
}

// forbidUnknownRequestFields marks the request schemas whose handlers refuse unknown fields. Video requests still
// allow unknown fields. So does every type that a response uses, because later releases may add fields to it.
func (s *schemas) forbidUnknownRequestFields(routes []rest.Route) {
	for _, rt := range routes {
		for _, body := range rt.Responses {
			if body != nil {
				s.content(body)
			}
		}
		if form, ok := rt.Request.(rest.Form); ok {
			s.content(form)
		}
	}
	extensible := maps.Clone(s.components)
	for _, rt := range routes {
		if rt.Request != nil {
			s.content(rt.Request)
		}
	}
	for name, schema := range s.components {
		if extensible[name] == nil {
			schema.AdditionalProperties = &jsonschema.Schema{Not: &jsonschema.Schema{}} // encoded as false
		}
	}
}

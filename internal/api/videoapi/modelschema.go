package videoapi

import (
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/gangd/gangd/internal/video"
)

// ModelSchemas returns the request schema of each configured model, keyed by the name of its OpenAPI component.
func (s *API) ModelSchemas() map[string]*jsonschema.Schema {
	catalog := s.videos.Catalog()
	out := make(map[string]*jsonschema.Schema)
	for i := range catalog.Models {
		name := "VideoRequest." + strings.ReplaceAll(catalog.Models[i].Name, "/", "_") // component names have no slashes
		for out[name] != nil {
			name += "_"
		}
		out[name] = modelSchema(catalog, &catalog.Models[i])
	}
	return out
}

func component(name string) *jsonschema.Schema {
	return &jsonschema.Schema{Ref: "#/components/schemas/" + name}
}

func enum[T any](values []T) *jsonschema.Schema {
	out := new(jsonschema.Schema)
	for _, value := range values {
		out.Enum = append(out.Enum, value)
	}
	return out
}

func modelSchema(c *video.Catalog, m *video.Model) *jsonschema.Schema {
	view := modelView(c, m)
	seconds := enum(m.Seconds)
	for _, n := range m.Seconds {
		seconds.Enum = append(seconds.Enum, strconv.Itoa(n))
	}
	out := &jsonschema.Schema{
		Title: m.Name, Description: m.Description, Type: "object", AllOf: []*jsonschema.Schema{component("VideoRequest")},
		Properties: map[string]*jsonschema.Schema{
			"model": enum(append([]string{m.Name}, view.Aliases...)), "tier": enum(view.Tiers),
			"size": enum(view.Sizes), "aspect_ratio": enum(view.AspectRatios), "seconds": seconds, "fps": enum(view.FPS),
		},
	}
	if m.RequiresImage {
		out.Required = []string{"input_reference"}
	}
	for i := range m.Inputs {
		in := &m.Inputs[i]
		out.Properties[in.Name] = inputSchema(in)
		if in.Required {
			out.Required = append(out.Required, in.Name)
		}
	}
	return out
}

func inputSchema(in *video.ModelInput) *jsonschema.Schema {
	out := enum(in.Choices)
	switch in.Type {
	case video.InputImage:
		out = component("ImageReference")
	case video.InputText, video.InputChoice:
		out.Type = "string"
	default:
		out.Type = string(in.Type)
	}
	out.Description = in.Description
	out.Default = in.Default
	out.Minimum = in.Min
	out.Maximum = in.Max
	return out
}

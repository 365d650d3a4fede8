package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// Model is a video model and the requests that it supports.
type Model struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Created int64  `json:"created"`
	OwnedBy string `json:"owned_by"`

	Description    string   `json:"description,omitempty"`
	Version        string   `json:"version"`
	Aliases        []string `json:"aliases"`
	Default        bool     `json:"default,omitempty"`
	Sizes          []string `json:"sizes" jsonschema:"Supported sizes. The first entry of sizes, seconds and tiers is the default"`
	Seconds        []string `json:"seconds"`
	Tiers          []string `json:"tiers"`
	MaxPromptBytes int      `json:"max_prompt_bytes"`
	TakesImage     bool     `json:"takes_image"`

	RequiresImage bool         `json:"requires_image,omitempty" jsonschema:"A request must have an input_reference"`
	AspectRatios  []string     `json:"aspect_ratios,omitempty" jsonschema:"Supported values of aspect_ratio, such as 16:9"`
	FPS           []int        `json:"fps,omitempty" jsonschema:"Supported frame rates. The first is the default"`
	FrameCounts   string       `json:"frame_counts,omitempty" jsonschema:"Frame counts that the model can render, such as 8n+1"`
	Inputs        []ModelInput `json:"inputs,omitempty" jsonschema:"Additional request fields"`
	Strict        bool         `json:"strict,omitempty" jsonschema:"Unknown request fields are refused instead of ignored"`
}

// InputType is the type of a model's input.
type InputType string

// The types. The value of an InputChoice is one of its Choices, and that of an InputImage is like VideoRequest.InputReference.
const (
	InputNumber  InputType = "number"
	InputInteger InputType = "integer"
	InputBoolean InputType = "boolean"
	InputText    InputType = "text"
	InputChoice  InputType = "choice"
	InputImage   InputType = "image"
)

// ModelInput is a top-level request field that a model declares.
type ModelInput struct {
	Name         string          `json:"name"`
	Type         InputType       `json:"type" jsonschema:"number, integer, boolean, text, choice or image"`
	Description  string          `json:"description,omitempty"`
	Required     bool            `json:"required,omitempty"`
	Default      json.RawMessage `json:"default,omitempty"`
	Min          *float64        `json:"min,omitempty"`
	Max          *float64        `json:"max,omitempty"`
	Choices      []string        `json:"choices,omitempty"`
	AffectsPrice bool            `json:"affects_price,omitempty" jsonschema:"The value changes the run time and the cost"`
}

// ModelList is a list of models.
type ModelList struct {
	Object string  `json:"object"`
	Data   []Model `json:"data"`
}

// Models lists the video models.
func (c *Client) Models(ctx context.Context) (ModelList, error) {
	return call[ModelList](ctx, c, http.MethodGet, "/v1/models", nil)
}

// Model returns a video model by name or alias.
func (c *Client) Model(ctx context.Context, name string) (Model, error) {
	return call[Model](ctx, c, http.MethodGet, "/v1/models/"+url.PathEscape(name), nil)
}

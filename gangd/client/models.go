package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// Model is a video model and the requests that it supports.
type Model struct {
	ID      string `json:"id" jsonschema:"Model name"`
	Object  string `json:"object" jsonschema:"Always model"`
	Created int64  `json:"created" jsonschema:"Always 0; present for OpenAI compatibility"`
	OwnedBy string `json:"owned_by" jsonschema:"Always gangd"`

	Description    string   `json:"description,omitempty" jsonschema:"Description from the configuration"`
	Version        string   `json:"version" jsonschema:"Name that the aliases resolve to"`
	Aliases        []string `json:"aliases" jsonschema:"Other names of the model"`
	Default        bool     `json:"default,omitempty" jsonschema:"Requests that name no model use this one"`
	Sizes          []string `json:"sizes" jsonschema:"Supported sizes. The first entry of sizes, seconds and tiers is the default"`
	Seconds        []string `json:"seconds" jsonschema:"Supported durations in seconds"`
	Tiers          []string `json:"tiers" jsonschema:"Supported service tiers"`
	MaxPromptBytes int      `json:"max_prompt_bytes" jsonschema:"Maximum length of a prompt"`
	TakesImage     bool     `json:"takes_image" jsonschema:"A request may have an input_reference"`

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
	Name         string          `json:"name" jsonschema:"Name of the top-level request field. Null or an empty string selects the default"`
	Type         InputType       `json:"type" jsonschema:"number, integer, boolean, text, choice or image"`
	Description  string          `json:"description,omitempty" jsonschema:"Description from the configuration"`
	Required     bool            `json:"required,omitempty" jsonschema:"A request must set it"`
	Default      json.RawMessage `json:"default,omitempty" jsonschema:"Value if it is omitted"`
	Min          *float64        `json:"min,omitempty" jsonschema:"Minimum of a number or integer"`
	Max          *float64        `json:"max,omitempty" jsonschema:"Maximum of a number or integer"`
	Choices      []string        `json:"choices,omitempty" jsonschema:"Allowed values of a choice"`
	AffectsPrice bool            `json:"affects_price,omitempty" jsonschema:"The value changes the run time and the cost"`
}

// ModelList is a list of models.
type ModelList struct {
	Object string  `json:"object" jsonschema:"Always list"`
	Data   []Model `json:"data" jsonschema:"The models"`
}

// Models lists the video models.
func (c *Client) Models(ctx context.Context) (ModelList, error) {
	return call[ModelList](ctx, c, http.MethodGet, "/v1/models", nil)
}

// Model returns a video model by name or alias.
func (c *Client) Model(ctx context.Context, name string) (Model, error) {
	return call[Model](ctx, c, http.MethodGet, "/v1/models/"+url.PathEscape(name), nil)
}

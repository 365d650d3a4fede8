package client

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
)

// VideoRequest is a video to create. The fields after InputReference are
// extensions of OpenAI's API.
type VideoRequest struct {
	Prompt         string          `json:"prompt" jsonschema:"Description of the video"`
	Model          string          `json:"model,omitempty" jsonschema:"Model name or alias from /v1/models, or NAME@VERSION for operators and tenants with choose_version. If omitted, the default model is used"`
	Seconds        Seconds         `json:"seconds,omitempty" jsonschema:"Duration in seconds, such as 4 or 4s; must be supported by the model. Alias: duration"`
	Size           string          `json:"size,omitempty" jsonschema:"Resolution, such as 1280x720, 1280*720, auto, or 720p if the model has one size of that height; must be supported by the model. Alias: width and height"`
	InputReference *ImageReference `json:"input_reference,omitempty" jsonschema:"First frame: a file, an object, or a data URL or base64 string. Without size and aspect_ratio, it selects the size of the nearest shape. Aliases: image, image_url, image_reference, input_references, reference_url"`

	Tier            string            `json:"tier,omitempty" jsonschema:"Service tier, which sets priority and price; must be supported by the model"`
	Seed            *int64            `json:"seed,omitempty" jsonschema:"Signed or unsigned 64-bit integer, also as a string. The same request and seed produce the same video. If omitted or -1, it is random. The runner receives it modulo 2^64"`
	NegativePrompt  string            `json:"negative_prompt,omitempty" jsonschema:"Content to avoid. Empty selects the model's default; send a space to replace that"`
	DeadlineSeconds Seconds           `json:"deadline_seconds,omitempty" jsonschema:"The video expires if it is not finished this long after acceptance. A model that declares inputs refuses a deadline shorter than the run time"`
	Metadata        map[string]string `json:"metadata,omitempty" jsonschema:"Up to 16 key-value pairs stored with the video"`
	WebhookURL      string            `json:"webhook_url,omitempty" jsonschema:"URL to notify when this video finishes, in addition to registered webhooks"`
	Tenant          string            `json:"tenant,omitempty" jsonschema:"Default: the token's tenant; operators may name any tenant"`

	AspectRatio string `json:"aspect_ratio,omitempty" jsonschema:"Selects the model's first size within 5% of this shape, such as 9:16"`
	NumFrames   int    `json:"num_frames,omitempty" jsonschema:"Selects the duration and frame rate that give this many frames, before or after rounding up to the model's frame_counts"`
	FPS         int    `json:"fps,omitempty" jsonschema:"Frame rate; must be supported by the model"`
	// Inputs are values for the model's Inputs; an image is an *ImageReference. CreateVideo and
	// EstimateVideo send them as top-level fields.
	Inputs map[string]any `json:"-"`
}

// body returns the request's fields together with its inputs, for encoding as JSON. It is not a MarshalJSON method,
// because that would hide the fields of structs that embed a VideoRequest.
func (r VideoRequest) body() (any, error) {
	if len(r.Inputs) == 0 {
		return r, nil
	}
	var fields map[string]json.RawMessage
	encoded, err := json.Marshal(r)
	if err == nil {
		err = json.Unmarshal(encoded, &fields)
	}
	if err != nil {
		return nil, fmt.Errorf("encode video request: %w", err)
	}
	for name, value := range r.Inputs {
		if fields[name] != nil {
			return nil, fmt.Errorf("input %q is also set as a field of the request", name)
		}
		fields[name], err = json.Marshal(value)
		if err != nil {
			return nil, fmt.Errorf("encode input %q: %w", name, err)
		}
	}
	return fields, nil
}

// ImageReference is an inline image.
type ImageReference struct {
	ImageURL string `json:"image_url" jsonschema:"Base64 data: URL of a JPEG, PNG, WebP, AVIF or HEIC image of up to 10 MiB. Remote URLs are not fetched"`
}

// NewImageReference encodes the content of an image file.
func NewImageReference(content []byte) *ImageReference {
	return &ImageReference{ImageURL: "data:" + http.DetectContentType(content) + ";base64," + base64.StdEncoding.EncodeToString(content)}
}

// RemixRequest is a variation of a completed video.
type RemixRequest struct {
	Prompt string `json:"prompt" jsonschema:"The new prompt"`
}

// Seconds is a duration. It also decodes from a string, which OpenAI's SDKs send.
type Seconds int

// UnmarshalJSON implements json.Unmarshaler.
func (s *Seconds) UnmarshalJSON(b []byte) error {
	text := strings.Trim(string(b), `"`)
	if text == "null" || text == "" {
		return nil
	}
	value, err := strconv.Atoi(text)
	if err != nil {
		return &json.UnmarshalTypeError{Value: fmt.Sprintf("%.40s", b), Type: reflect.TypeFor[int]()}
	}
	*s = Seconds(value)
	return nil
}

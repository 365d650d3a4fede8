package service

import (
	"bytes"
	"context"
	"encoding/json"
	"image"
	"image/color"
	"image/png"
	"math"
	"sync"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// SamplePlan returns the plan of a request that has the model's default settings.
func (s *Service) SamplePlan(ctx context.Context, model *video.Model) (*video.Plan, error) {
	sub := sampleSubmission(model, testPrompts[0])
	return s.Estimate(ctx, sub.Tenant, new(sub.WithImages()))
}

// sampleSubmission returns a request of gangd's own, which has a value for each input that the model requires.
func sampleSubmission(model *video.Model, prompt string) video.Submission {
	sub := video.Submission{Tenant: gang.WarmupTenant, Images: map[string]video.Upload{}}
	sub.Request = video.Request{Model: model.Name, Prompt: prompt, Inputs: map[string]json.RawMessage{}, Texts: map[string]string{}}
	if model.RequiresImage {
		sub.Image = sampleImage().Content
		sub.ImageType = sampleImage().ContentType
	}
	for _, in := range model.Inputs {
		switch {
		case !in.Required:
		case in.Type == video.InputImage:
			sub.Images[in.Name] = sampleImage()
		case in.Type == video.InputText:
			sub.Request.Texts[in.Name] = prompt
		default:
			sub.Request.Inputs[in.Name] = gang.Encode(sampleValue(in))
		}
	}
	return sub
}

// sampleValue returns a valid value for a scalar input.
func sampleValue(in video.ModelInput) any {
	switch in.Type {
	case video.InputChoice:
		return in.Choices[0]
	case video.InputBoolean:
		return false
	}
	value := 1.0
	if in.Min != nil {
		value = math.Max(value, *in.Min)
	}
	if in.Max != nil {
		value = math.Min(value, *in.Max)
	}
	return value
}

// sampleImage returns a color gradient.
var sampleImage = sync.OnceValue(func() video.Upload {
	const side = 256
	picture := image.NewRGBA(image.Rect(0, 0, side, side))
	for y := range side {
		for x := range side {
			picture.Set(x, y, color.RGBA{R: uint8(x), G: uint8(y), B: 160, A: 255})
		}
	}
	var file bytes.Buffer
	_ = png.Encode(&file, picture) // writing to memory cannot fail
	return video.Upload{Content: file.Bytes(), ContentType: "image/png"}
})

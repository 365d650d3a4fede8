package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/bank"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// params holds a gang's "params" for this runner. defaultParams has the defaults.
type params struct {
	Prompt         string         `json:"prompt"`
	NegativePrompt string         `json:"negative_prompt"`
	Seed           uint64         `json:"seed"`
	Steps          int            `json:"steps"`
	Sampler        sampler.Solver `json:"sampler"`
	Eta            float64        `json:"eta"`
	Width          int            `json:"width"`  // the video's width in pixels
	Height         int            `json:"height"` // the video's height in pixels
	Frames         int            `json:"frames"`
	FPS            int            `json:"fps"`
	Clips          int            `json:"clips"`        // how many clips to consider; those that best match the prompt are used
	StepMillis     int            `json:"step_ms"`      // a step takes at least this long
	VerifyEvery    int            `json:"verify_every"` // steps between mutual checks of the ranks, which also check the last step; 0 disables checks

	faults
}

func defaultParams() params {
	return params{
		Steps: 30, Sampler: sampler.DPMpp2M, Eta: 1,
		Width: 640, Height: 360, Frames: 40, FPS: 20, Clips: 16,
	}
}

// Limits that keep one gang from using up a node's memory, or running all day.
const (
	maxSteps       = 1000
	maxFrames      = 512
	maxEdgePixels  = 1920
	maxStepMillis  = 10 * 60 * 1000
	classBadParams = "bad_params"
)

// parseParams parses and validates a gang's params. Its errors are non-retryable *runner.Error values.
func parseParams(raw json.RawMessage) (params, error) {
	p := defaultParams()
	if len(bytes.TrimSpace(raw)) > 0 {
		decoder := json.NewDecoder(bytes.NewReader(raw))
		decoder.DisallowUnknownFields()
		var mistyped *json.UnmarshalTypeError
		if err := decoder.Decode(&p); errors.As(err, &mistyped) {
			return p, badParams("params: %s is a %s, want a value of type %s", mistyped.Field, mistyped.Value, mistyped.Type)
		} else if err != nil {
			return p, badParams("params: %v", err)
		}
		if _, err := decoder.Token(); err != io.EOF {
			return p, badParams("params: more than one JSON value")
		}
	}
	return p, p.validate()
}

func (p params) validate() error {
	for _, limit := range []struct {
		name           string
		got, low, high int
	}{
		{"steps", p.Steps, 1, maxSteps},
		{"frames", p.Frames, 1, maxFrames},
		{"width", p.Width, 64, maxEdgePixels},
		{"height", p.Height, 64, maxEdgePixels},
		{"fps", p.FPS, 1, 60},
		{"clips", p.Clips, 1, bank.MaxClips},
		{"step_ms", p.StepMillis, 0, maxStepMillis},
		{"verify_every", p.VerifyEvery, 0, maxSteps},
		{"length of prompt", len(p.Prompt), 0, bank.MaxPrompt},
		{"length of negative_prompt", len(p.NegativePrompt), 0, bank.MaxPrompt},
	} {
		if limit.got < limit.low || limit.got > limit.high {
			return badParams("params: %s is %d, want %d to %d", limit.name, limit.got, limit.low, limit.high)
		}
	}
	switch {
	case p.Width%2 != 0 || p.Height%2 != 0:
		return badParams("params: width and height are %d and %d, want even numbers (H.264 halves the colour planes)", p.Width, p.Height)
	case p.Sampler != sampler.DPMpp2M && p.Sampler != sampler.DPMpp2MSDE:
		return badParams("params: sampler is %q, want %q or %q", p.Sampler, sampler.DPMpp2M, sampler.DPMpp2MSDE)
	case !(p.Eta >= 0 && p.Eta <= 4):
		return badParams("params: eta is %v, want 0 to 4", p.Eta)
	}
	return nil
}

// fingerprint identifies a run, so that it resumes only from its own checkpoints. It hashes everything that the
// latents depend on, and nothing else.
func (p params) fingerprint(model string) [32]byte {
	identity := fmt.Sprintf("%q %q %q %d %d %q %x %d %d", model, p.Prompt, p.NegativePrompt, p.Seed, p.Steps, p.Sampler, p.Eta, p.Frames, p.Clips)
	return sha256.Sum256([]byte(identity))
}

func badParams(format string, args ...any) error {
	return &runner.Error{Class: classBadParams, Message: fmt.Sprintf(format, args...)}
}

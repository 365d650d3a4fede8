package video

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/gang"
)

// InputType is the type of a ModelInput.
type InputType string

// The input types.
const (
	InputNumber  InputType = "number"
	InputInteger InputType = "integer"
	InputBoolean InputType = "boolean"
	InputText    InputType = "text"
	InputChoice  InputType = "choice"
	InputImage   InputType = "image"
)

// StepsParam is the only built-in param that an input may replace.
const StepsParam = "steps"

// RequestFields are the built-in fields of a request, with their aliases. No input may have such a name.
var RequestFields = []string{
	"prompt", "negative_prompt", "model", "tier", "tenant", "metadata", "webhook_url", "seed", "deadline_seconds",
	"size", "width", "height", "aspect_ratio", "seconds", "duration", "num_frames", "fps", "input_reference", "image", "image_url",
}

// ModelInput is a request field that a model declares.
type ModelInput struct {
	Name string
	// Param is the name under which the runner receives the value.
	Param       string
	Type        InputType
	Description string
	Required    bool
	// Default is canonical JSON, or nil.
	Default  json.RawMessage
	Min, Max *float64
	Choices  []string
	// Factors maps a value of a choice or boolean input to the factor by which it multiplies the run time. Values
	// that are not listed have factor 1.
	Factors map[string]float64
	// Proportional is set if the run time is multiplied by the value divided by the default.
	Proportional bool
}

// DeclaresInputs reports whether the model declares inputs, or another setting that describes which requests it
// accepts. Such a model refuses an aspect_ratio, num_frames or fps that it does not offer. Other models ignore those
// fields.
func (m *Model) DeclaresInputs() bool {
	return len(m.Inputs) > 0 || len(m.FrameRates) > 0 || m.FrameCounts != FrameCounts{} || m.RequiresImage || m.Strict
}

// Input returns the input with that name, or nil.
func (m *Model) Input(name string) *ModelInput {
	if i := slices.IndexFunc(m.Inputs, func(in ModelInput) bool { return in.Name == name }); i >= 0 {
		return &m.Inputs[i]
	}
	return nil
}

// AffectsPrice reports whether the value scales the run time.
func (in *ModelInput) AffectsPrice() bool { return in.Proportional || len(in.Factors) > 0 }

// Parse validates a JSON value and returns it in canonical form. Numbers and booleans may be quoted,
// as they are in forms. The error continues a sentence that starts with the input's name.
func (in *ModelInput) Parse(value json.RawMessage) (json.RawMessage, error) {
	text, quoted := unquote(value)
	switch in.Type {
	case InputNumber, InputInteger:
		return in.parseNumber(strings.TrimSpace(text))
	case InputBoolean:
		if b, err := strconv.ParseBool(strings.TrimSpace(text)); err == nil {
			return gang.Encode(b), nil
		}
		return nil, fmt.Errorf("must be true or false, got %.40s", value)
	case InputChoice:
		if slices.Contains(in.Choices, text) {
			return gang.Encode(text), nil
		}
		return nil, fmt.Errorf("must be one of %s, got %.40s", strings.Join(in.Choices, ", "), value)
	case InputText:
		if quoted && utf8.Valid(value) {
			return gang.Encode(text), nil
		}
		return nil, errors.New("must be a UTF-8 string")
	}
	return nil, errors.New("must be an image")
}

// unquote returns the content of a JSON string, or any other value as it is written.
func unquote(value json.RawMessage) (text string, quoted bool) {
	if json.Unmarshal(value, &text) != nil {
		return string(value), false
	}
	return text, true
}

// decimalPattern excludes NaN, infinities and hexadecimal, which strconv accepts.
var decimalPattern = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

// MaxInputNumber bounds numeric inputs, so that integers are exact in every JSON parser.
const MaxInputNumber = 1<<53 - 1

func (in *ModelInput) parseNumber(text string) (json.RawMessage, error) {
	f, _ := strconv.ParseFloat(text, 64) // infinite on overflow
	switch {
	case in.Type == InputInteger && (!decimalPattern.MatchString(text) || f != math.Trunc(f)):
		return nil, fmt.Errorf("must be an integer, got %.40q", text)
	case !decimalPattern.MatchString(text):
		return nil, fmt.Errorf("must be a number, got %.40q", text)
	case in.Min != nil && in.Max != nil && (f < *in.Min || f > *in.Max):
		return nil, fmt.Errorf("must be between %g and %g, got %.40s", *in.Min, *in.Max, text)
	case in.Min != nil && f < *in.Min:
		return nil, fmt.Errorf("must be at least %g, got %.40s", *in.Min, text)
	case in.Max != nil && f > *in.Max:
		return nil, fmt.Errorf("must be at most %g, got %.40s", *in.Max, text)
	case math.Abs(f) > MaxInputNumber:
		return nil, fmt.Errorf("is out of range: %.40s", text)
	case f == 0:
		f = 0 // turns -0 into 0
	}
	return gang.Encode(f), nil
}

// runTimeFactor returns the factor by which a canonical value scales the run time.
func (in *ModelInput) runTimeFactor(value json.RawMessage) float64 {
	text, _ := unquote(value)
	if in.Proportional {
		amount, _ := strconv.ParseFloat(text, 64)
		base, _ := strconv.ParseFloat(string(in.Default), 64)
		return amount / base
	}
	if factor, listed := in.Factors[text]; listed {
		return factor
	}
	return 1
}

// example returns a valid value for an input that is not an image. If the value affects the price, it returns the
// most expensive one.
func (in *ModelInput) example() json.RawMessage {
	candidates := []string{"0"}
	switch {
	case in.Type == InputChoice:
		candidates = in.Choices
	case in.Type == InputBoolean:
		candidates = []string{"false", "true"}
	case in.Max != nil:
		return gang.Encode(*in.Max)
	case in.Min != nil:
		return gang.Encode(*in.Min)
	}
	var best json.RawMessage
	for _, text := range candidates {
		if value := gang.Encode(text); best == nil || in.runTimeFactor(value) > in.runTimeFactor(best) {
			best = value
		}
	}
	return best
}

package config

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	maxVideoSteps  = 10_000
	maxVideoInputs = 64
	maxChoices     = 1024
	// maxImageInputs leaves one of a gang's inputs for the first frame.
	maxImageInputs = gang.MaxInputs - 1
)

var inputNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)

const inputNameHint = `up to 63 lowercase letters, digits and "_", starting with a letter`

// inputBlock is an input block that has been read, but not yet validated.
type inputBlock struct {
	video.ModelInput
	block *hcl.Block
	at    map[string]hcl.Range
}

// rangeOf returns the position of an attribute, or of the label if the attribute is omitted.
func (in *inputBlock) rangeOf(attribute string) hcl.Range {
	if at, given := in.at[attribute]; given {
		return at
	}
	return in.block.LabelRanges[0]
}

// videoInput reads an input block. The model's attributes must have been read.
func (r *agentReader) videoInput(m *video.Model, b *hcl.Block) {
	in := inputBlock{ModelInput: video.ModelInput{Name: b.Labels[0], Param: b.Labels[0]}, block: b}
	if !r.declareName(fmt.Sprintf("input of %q", m.Name), in.Name, b.LabelRanges[0]) {
		return
	}
	diagsBefore := len(r.diags)
	in.at = r.read(b.Body, []attribute{
		{name: "type", required: true, set: oneOf((*string)(&in.Type), "number", "integer", "boolean", "text", "choice", "image"),
			doc: "The type of the value. Text is limited by the model's `max_prompt`. Text and images are moderated."},
		{name: "description", set: text(&in.Description), doc: "Explains the input to users."},
		{name: "required", set: boolean(&in.Required), def: "false", doc: "Refuses requests that omit the input. It excludes `default`."},
		{name: "default", set: in.setDefault,
			doc: "The value for requests that omit the input. Without it, the runner gets no value. An image cannot have one."},
		{name: "min", set: decode.Into(&in.Min, in.decodeBound), doc: "The lowest value of a number or an integer."},
		{name: "max", set: decode.Into(&in.Max, in.decodeBound), doc: "The highest value of a number or an integer."},
		{name: "choices", set: in.setChoices, doc: "The 1 to 1,024 values of a choice, each up to 255 bytes long."},
		{name: "param", set: text(&in.Param), def: "the input's name",
			doc: "The name under which the runner gets the value, in its `params` or, for an image, in its `inputs`. With `steps`, an " +
				"integer replaces the model's `steps`, which become its default, and is proportional work. Other params that gangd or " +
				"the model's `params` set are not allowed."},
		{name: "work", set: in.setWork,
			doc: "Multiplies the expected run time, and so the price. For a choice or a boolean, it has factors by value, such as `{ hd " +
				"= 2 }`. For a number or an integer, it is the string `proportional`: the value divided by `default`, which needs a " +
				"positive `min` and a `max`."},
	}).at
	for _, check := range []func(*video.Model) (string, error){in.checkNames, in.checkType, in.adoptSteps, in.checkValues, in.checkWork} {
		if len(r.diags) > diagsBefore {
			return
		}
		if attribute, err := check(m); err != nil {
			r.errorf("input", in.rangeOf(attribute), "Input %q: %v.", in.Name, err)
		}
	}
	m.Inputs = append(m.Inputs, in.ModelInput)
}

func (in *inputBlock) setDefault(v any) error {
	switch v.(type) {
	case string, bool, *big.Float:
		return decode.Into(&in.Default, decode.JSON)(v)
	}
	return errors.New("must be a number, a boolean or a string")
}

func (in *inputBlock) decodeBound(v any) (*float64, error) {
	x, err := decode.Between(decode.Float, -video.MaxInputNumber, video.MaxInputNumber)(v)
	if err == nil && in.Type == video.InputInteger && x != math.Trunc(x) {
		err = errors.New("must be a whole number")
	}
	return &x, err
}

func (in *inputBlock) setChoices(v any) error {
	err := texts(&in.Choices)(v)
	if err != nil || len(in.Choices) == 0 || len(in.Choices) > maxChoices {
		return fmt.Errorf(`must be a list of 1 to %d strings, such as ["anime", "film"]`, maxChoices)
	}
	for i, choice := range in.Choices {
		switch {
		case choice == "" || len(choice) > 255:
			return errors.New("must contain strings of 1 to 255 bytes")
		case slices.Contains(in.Choices[:i], choice):
			return fmt.Errorf("contains %q twice", choice)
		}
	}
	return nil
}

func (in *inputBlock) setWork(v any) error {
	if in.isNumeric() {
		in.Proportional = true
		return oneOf(new(string), "proportional")(v)
	}
	return decode.Into(&in.Factors, decode.Map(multiplier, `{ "hd" = 2 }`))(v)
}

func (in *inputBlock) isNumeric() bool {
	return in.Type == video.InputNumber || in.Type == video.InputInteger
}

// checkNames checks the input's name and param. Like the other checks, it returns the name of the invalid attribute
// along with the error.
func (in *inputBlock) checkNames(m *video.Model) (string, error) {
	images := 0
	for _, other := range m.Inputs {
		if other.Param == in.Param {
			return "param", fmt.Errorf("input %q already sets the param %q", other.Name, in.Param)
		}
		if other.Type == video.InputImage {
			images++
		}
	}
	switch {
	case !inputNamePattern.MatchString(in.Name):
		return "", errors.New("the name must have " + inputNameHint)
	case slices.Contains(video.RequestFields, in.Name):
		return "", errors.New("the name is a built-in request field: choose another")
	case !inputNamePattern.MatchString(in.Param):
		return "param", errors.New("param must have " + inputNameHint)
	case in.Param != video.StepsParam && slices.Contains(reservedParams, in.Param), in.Param == "negative_prompt", in.Param == "image":
		return "param", fmt.Errorf("the param %q is reserved, because gangd sets it: choose another with param", in.Param)
	case m.Params[in.Param] != nil:
		return "param", fmt.Errorf("the model's params also set %q: move that value to default", in.Param)
	case len(m.Inputs) == maxVideoInputs || in.Type == video.InputImage && images == maxImageInputs:
		return "", fmt.Errorf("a model can have at most %d inputs, of which %d may be images", maxVideoInputs, maxImageInputs)
	}
	return "", nil
}

func (in *inputBlock) checkType(*video.Model) (string, error) {
	for _, a := range []struct {
		name    string
		applies bool
	}{
		{"min", in.isNumeric()}, {"max", in.isNumeric()}, {"choices", in.Type == video.InputChoice},
		{"default", in.Type != video.InputImage}, {"work", in.Type != video.InputImage && in.Type != video.InputText},
	} {
		if _, given := in.at[a.name]; given && !a.applies {
			return a.name, fmt.Errorf("%s does not apply to type %q", a.name, in.Type)
		}
	}
	if in.Type == video.InputChoice && len(in.Choices) == 0 {
		return "type", errors.New("a choice requires choices")
	}
	return "", nil
}

// adoptSteps makes the model's steps the default of an input that replaces them.
func (in *inputBlock) adoptSteps(m *video.Model) (string, error) {
	if in.Param != video.StepsParam {
		return "", nil
	}
	steps := gang.Encode(max(1, m.Steps)) // an invalid steps value has already been reported
	if in.Min == nil {
		in.Min = new(1.0)
	}
	if in.Max == nil {
		in.Max = new(float64(maxVideoSteps))
	}
	switch {
	case in.Type != video.InputInteger:
		return "type", errors.New(`the param "steps" requires type "integer"`)
	case in.Required:
		return "required", errors.New("it cannot be required, because the model's steps are its default")
	case in.Default != nil && !bytes.Equal(in.Default, steps):
		return "default", fmt.Errorf("its default is the model's steps, %s: change those instead", steps)
	case *in.Min < 1 || *in.Max > maxVideoSteps:
		return "", fmt.Errorf("min and max must be between 1 and %d", maxVideoSteps)
	}
	in.Default = steps
	in.Proportional = true
	return "", nil
}

func (in *inputBlock) checkValues(*video.Model) (_ string, err error) {
	switch {
	case in.Min != nil && in.Max != nil && *in.Min > *in.Max:
		return "min", fmt.Errorf("min (%g) exceeds max (%g)", *in.Min, *in.Max)
	case in.Default == nil:
		return "", nil
	case in.Required:
		return "default", errors.New("a required input cannot have a default")
	}
	in.Default, err = in.Parse(in.Default)
	if err != nil {
		return "default", fmt.Errorf("the default %w", err)
	}
	return "", nil
}

func (in *inputBlock) checkWork(*video.Model) (string, error) {
	if in.Proportional && (in.Default == nil || in.Min == nil || in.Max == nil || *in.Min <= 0) {
		return "work", errors.New("proportional work requires a positive min, a max, and the default at which run times were measured")
	}
	values := in.Choices
	matched := 0
	if in.Type == video.InputBoolean {
		values = []string{"true", "false"}
	}
	for _, value := range values {
		if _, listed := in.Factors[value]; listed {
			matched++
		}
	}
	if matched < len(in.Factors) {
		return "work", fmt.Errorf("the keys of work must be among %s", strings.Join(values, ", "))
	}
	return "", nil
}

// frameRates decodes one frame rate, or a list whose first entry is the default.
func frameRates(m *video.Model) decode.Setter {
	rate := decode.Between(decode.Int, 1, 240)
	return func(v any) error {
		if _, isList := v.([]any); !isList {
			return decode.Into(&m.FramesPerSecond, rate)(v)
		}
		err := decode.Into(&m.FrameRates, listOf(rate, `[24, 16]`))(v)
		if err == nil {
			m.FramesPerSecond = m.FrameRates[0]
		}
		return err
	}
}

func frameCounts(v any) (video.FrameCounts, error) {
	formula, isText := v.(string)
	if counts, valid := video.ParseFrameCounts(formula); isText && valid {
		return counts, nil
	}
	return video.FrameCounts{}, errors.New(`must be a formula in quotes, such as "8n+1" or "4n"`)
}

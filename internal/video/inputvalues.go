package video

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// SetInput validates a JSON value for an input that is not an image, and adds it to the request.
// Null and the empty string, which forms send for null, leave the input unset.
func (r *Request) SetInput(in *ModelInput, value json.RawMessage) error {
	if text, quoted := unquote(value); quoted && text == "" {
		return nil
	}
	value, err := in.Parse(value)
	switch {
	case err != nil:
		return gang.RefuseField(in.Name, "%v", err)
	case in.Type == InputText:
		text, _ := unquote(value)
		setEntry(&r.Texts, in.Name, text)
	default:
		setEntry(&r.Inputs, in.Name, value)
	}
	return nil
}

// setEntry adds an entry to a map, and allocates the map if it is nil.
func setEntry[V any](into *map[string]V, key string, value V) {
	if *into == nil {
		*into = make(map[string]V)
	}
	(*into)[key] = value
}

// StoredImages lists the first frame and the image inputs.
func (r *Request) StoredImages() []gang.Artifact {
	var all []gang.Artifact
	if r.Image != nil {
		all = append(all, *r.Image)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Images)) {
		all = append(all, r.Images[name])
	}
	return all
}

// InputValues returns the values of the model's inputs, including defaults and excluding images.
func (r *Record) InputValues() map[string]json.RawMessage {
	values := maps.Clone(r.Plan.Inputs)
	for name, text := range r.Request.Texts {
		setEntry(&values, name, gang.Encode(text))
	}
	return values
}

// KeepResolved copies into a remix request the values that the original request took from its image and from the
// model's defaults, which a reload may have changed since. It does not modify the maps that r shares with the
// original.
func (m *Model) KeepResolved(r *Request, original *Plan) {
	if r.Image != nil && original.Size != m.Sizes[0].String() {
		r.Size = original.Size
	}
	if len(m.FrameRates) > 0 {
		r.FPS = original.FPS
	}
	r.Inputs = maps.Clone(r.Inputs)
	for name, value := range original.Inputs {
		if in := m.Input(name); in != nil && in.Type != InputText {
			setEntry(&r.Inputs, name, value)
		}
	}
}

// checkInputs refuses a request if a required input is missing, a text is too long, or a value does not match an
// input that the model declares. The last case occurs if the configuration has changed since the request was parsed,
// as it may before a remix.
func (m *Model) checkInputs(r *Request) error {
	switch {
	case r.Image != nil && !m.TakesImage:
		return gang.RefuseField("input_reference", "%s supports only text-to-video", m.Name)
	case r.Image == nil && m.RequiresImage:
		return gang.RefuseField("input_reference", "%s is an image-to-video model: send the first frame", m.Name)
	}
	given := slices.Concat(slices.Sorted(maps.Keys(r.Inputs)), slices.Sorted(maps.Keys(r.Texts)), slices.Sorted(maps.Keys(r.Images)))
	for _, name := range given {
		_, isText := r.Texts[name]
		_, isImage := r.Images[name]
		switch in := m.Input(name); {
		case in == nil:
			return gang.RefuseField(name, "%s has no such input", m.Name)
		case isText != (in.Type == InputText) || isImage != (in.Type == InputImage):
			return gang.RefuseField(name, "must be of type %s", in.Type)
		case len(r.Texts[name]) > m.MaxPromptBytes:
			return gang.RefuseField(name, "has %d bytes; the limit for %s is %d", len(r.Texts[name]), m.Name, m.MaxPromptBytes)
		}
	}
	for _, in := range m.Inputs {
		if in.Required && !slices.Contains(given, in.Name) {
			return gang.RefuseField(in.Name, "%s requires this %s input", m.Name, in.Type)
		}
	}
	return nil
}

// planInputs sets p.Inputs, p.Renamed and p.Steps. It returns the factor by which the inputs scale the run time.
func (m *Model) planInputs(p *Plan, r *Request) (runTimeFactor float64, err error) {
	runTimeFactor = 1
	for i := range m.Inputs {
		in := &m.Inputs[i]
		_, isText := r.Texts[in.Name]
		_, isImage := r.Images[in.Name]
		value, isScalar := r.Inputs[in.Name]
		if !isScalar {
			value = in.Default
		}
		if !isText && !isImage && value == nil {
			continue
		}
		if in.Param != in.Name {
			setEntry(&p.Renamed, in.Name, in.Param)
		}
		if isText || isImage { // like the prompt, these are stored only in the request
			continue
		}
		value, err = in.Parse(value)
		if err == nil && in.Param == StepsParam {
			err = json.Unmarshal(value, &p.Steps)
		}
		if err != nil {
			return 0, gang.RefuseField(in.Name, "%v", err)
		}
		setEntry(&p.Inputs, in.Name, value)
		runTimeFactor *= in.runTimeFactor(value)
	}
	return runTimeFactor, nil
}

// ExampleRequest returns a valid request with the highest frame rate and the most expensive inputs.
func (m *Model) ExampleRequest() (Request, error) {
	r := Request{Model: m.Name, Prompt: "a", FPS: slices.Max(m.OfferedFPS())}
	if m.RequiresImage {
		r.Image = new(gang.Artifact)
	}
	for i := range m.Inputs {
		if in := &m.Inputs[i]; in.Type == InputImage {
			setEntry(&r.Images, in.Name, gang.Artifact{})
		} else if err := r.SetInput(in, in.example()); err != nil {
			return r, err
		}
	}
	return r, nil
}

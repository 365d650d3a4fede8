package videoapi

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// formatFields select among a model's sizes and lengths.
var formatFields = []string{"aspect_ratio", "fps", "num_frames"}

// rawField is a field as it was sent.
type rawField struct {
	name string
	// key is the part of a form field's name in brackets.
	key            string
	content        []byte
	isForm, isFile bool
}

// jsonValue returns the value of a field that is not an image.
func (f rawField) jsonValue() (json.RawMessage, error) {
	if !f.isForm {
		return f.content, checkText(f.name, f.content, maxJSONFieldBytes)
	}
	if f.key != "" {
		return nil, rest.Invalid(f.name, "%s must be a single value", f.name)
	}
	if err := checkText(f.name, f.content, maxFormFieldBytes); err != nil {
		return nil, err
	}
	return gang.Encode(string(bytes.TrimPrefix(f.content, []byte(byteOrderMark)))), nil
}

// dependsOnModel reports whether a field must be deferred until the model is known. The model may be the last field
// of the body.
func (b *videoBody) dependsOnModel(name string) bool {
	if b.catalog == nil {
		return false
	}
	for i := range b.catalog.Models {
		if b.catalog.Models[i].Input(name) != nil {
			return true
		}
	}
	return slices.Contains(formatFields, name)
}

// markUsed removes a field from the list of ignored fields.
func (b *videoBody) markUsed(name string) {
	b.ignored = slices.DeleteFunc(b.ignored, func(sent string) bool { return strings.ToLower(sent) == name })
}

// readModelFields interprets the fields that depend on the model. The other fields of r must be set.
func (b *videoBody) readModelFields(r *video.Request) error {
	m, err := b.catalog.Find(r.Model)
	if err != nil {
		return nil // planning reports an unknown model
	}
	lastByName := make(map[string]rawField)
	for _, f := range b.deferred {
		lastByName[f.name] = f
		if in := m.Input(f.name); in != nil && in.Type == video.InputImage {
			if err := b.addImage(f); err != nil {
				return err
			}
		}
	}
	for _, name := range formatFields {
		f, sent := lastByName[name]
		if !sent {
			continue
		}
		updated := *r
		switch err := b.setFormat(&updated, f); {
		case err == nil && (m.DeclaresInputs() || m.Offers(&updated)):
			*r = updated
			b.markUsed(name)
		case m.DeclaresInputs():
			return err
		}
	}
	for i := range m.Inputs {
		in := &m.Inputs[i]
		b.markUsed(in.Name)
		if f, sent := lastByName[in.Name]; sent && in.Type != video.InputImage {
			if err := setInput(r, in, f); err != nil {
				return err
			}
		}
	}
	return b.checkStrict(m)
}

func (b *videoBody) setFormat(r *video.Request, f rawField) (err error) {
	b.values[f.name], err = f.jsonValue()
	if err != nil {
		return err
	}
	switch f.name {
	case "fps":
		return b.readCount(f.name, &r.FPS, "fps")
	case "num_frames":
		return b.readCount(f.name, &r.Frames)
	}
	err = b.decode(f.name, &r.AspectRatio)
	r.AspectRatio = strings.ToLower(strings.TrimSpace(r.AspectRatio))
	if r.AspectRatio == "auto" {
		r.AspectRatio = ""
	}
	return err
}

func setInput(r *video.Request, in *video.ModelInput, f rawField) error {
	value, err := f.jsonValue()
	if err != nil {
		return err
	}
	if err := r.SetInput(in, value); err != nil {
		return videoProblem(err)
	}
	return nil
}

// checkStrict refuses the first ignored field if the model is strict.
func (b *videoBody) checkStrict(m *video.Model) error {
	switch {
	case !m.Strict || len(b.ignored) == 0:
		return nil
	case b.catalog == nil:
		return rest.Invalid(b.ignored[0], "unknown field %q: a remix takes only a prompt", b.ignored[0])
	}
	names := slices.Clone(formatFields)
	for _, in := range m.Inputs {
		names = append(names, in.Name)
	}
	return rest.Invalid(b.ignored[0], "unknown field %q: besides the standard fields, %s takes %s", b.ignored[0], m.Name, strings.Join(names, ", "))
}

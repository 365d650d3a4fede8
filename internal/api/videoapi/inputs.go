package videoapi

import (
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/video"
)

// formatFields select among a model's sizes and lengths.
var formatFields = []string{"aspect_ratio", "fps", "num_frames"}

// dependsOnModel reports whether any model gives a field a meaning of its own.
func (b *videoBody) dependsOnModel(name string) bool {
	if b.catalog == nil {
		return false
	}
	for i := range b.catalog.Models {
		if b.catalog.Models[i].Input(name) != nil {
			return true
		}
	}
	return slices.Contains(formatFields, name) || slices.Contains(otherImageFields, name)
}

// unusedNamed returns the unused fields that have this name.
func (b *videoBody) unusedNamed(name string) []rawField {
	return slices.DeleteFunc(slices.Clone(b.unused), func(f rawField) bool { return f.name() != name })
}

// markUsed removes the fields that have this name from the unused fields.
func (b *videoBody) markUsed(name string) {
	b.unused = slices.DeleteFunc(b.unused, func(f rawField) bool { return f.name() == name })
}

// readModelFields interprets the fields that depend on the model, and lists the remaining ones in r.Ignored. The other
// fields of r must be set.
func (b *videoBody) readModelFields(r *video.Request) error {
	m, err := b.catalog.Find(r.Model)
	if err != nil {
		return nil // planning reports an unknown model
	}
	for _, name := range formatFields {
		if err := b.readFormat(r, m, name); err != nil {
			return err
		}
	}
	for i := range m.Inputs {
		if err := b.readInput(r, &m.Inputs[i]); err != nil {
			return err
		}
	}
	for _, name := range otherImageFields {
		if err := b.readImages(name, firstFrameField); err != nil {
			return err
		}
	}
	r.Ignored, err = b.ignoreUnused(m)
	return err
}

// readFormat reads one of formatFields. A model that declares no inputs leaves a top-level value unused if it does not
// offer that value. In any other case, planning refuses such a value.
func (b *videoBody) readFormat(r *video.Request, m *video.Model, name string) error {
	fields := b.unusedNamed(name)
	if len(fields) == 0 {
		return nil
	}
	f, err := chooseField(fields)
	if err != nil {
		return err
	}
	updated := *r
	err = b.setFormat(&updated, f)
	mayIgnore := !m.DeclaresInputs() && len(f.groups) == 0
	if mayIgnore && (err != nil || !m.Offers(&updated)) {
		return nil
	}
	*r = updated
	b.markUsed(name)
	return err
}

func (b *videoBody) setFormat(r *video.Request, f rawField) (err error) {
	name := f.name()
	b.values[name], err = f.jsonValue()
	if err != nil {
		return err
	}
	switch name {
	case "fps":
		return b.readCount(name, &r.FPS, "fps")
	case "num_frames":
		return b.readCount(name, &r.Frames)
	}
	err = b.decode(name, &r.AspectRatio)
	r.AspectRatio = strings.ToLower(strings.TrimSpace(r.AspectRatio))
	if r.AspectRatio == "auto" {
		r.AspectRatio = ""
	}
	return err
}

// readInput reads the value of one of the model's inputs, if it was sent.
func (b *videoBody) readInput(r *video.Request, in *video.ModelInput) error {
	if in.Type == video.InputImage {
		return b.readImages(in.Name, in.Name)
	}
	fields := b.unusedNamed(in.Name)
	if len(fields) == 0 {
		return nil
	}
	b.markUsed(in.Name)
	f, err := chooseField(fields)
	if err != nil {
		return err
	}
	value, err := f.jsonValue()
	if err != nil {
		return err
	}
	return videoProblem(r.SetInput(in, value))
}

// readImages uses the unused fields that have this name as the image of an input.
func (b *videoBody) readImages(name, input string) error {
	for _, f := range b.unusedNamed(name) {
		if err := b.addImage(f, input); err != nil {
			return err
		}
	}
	b.markUsed(name)
	return nil
}

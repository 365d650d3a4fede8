package videoapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// renderFields are the built-in fields that are options of the render. The others, such as model and tier, have names
// that are common in unrelated objects.
var renderFields = []string{"prompt", "negative_prompt", "seed", "size", "width", "height", "aspect_ratio", "seconds", "duration", "num_frames", "fps"}

// ignoreUnused returns the names of the fields that nothing has used. Only a top-level field can be ignored, and only
// if it contains no options and the model is not strict. Any other unused field is an error.
func (b *videoBody) ignoreUnused(m *video.Model) ([]string, error) {
	isOption := func(name string) bool { return m.Input(name) != nil || slices.Contains(renderFields, name) }
	var ignored []string
	for _, f := range b.unused {
		switch {
		case len(f.groups) > 0 && f.isEmpty():
			continue
		case len(f.groups) > 0 || m.Strict:
			return nil, rest.Invalid(f.path(), "unknown field %q: %s", f.path(), b.acceptedFields(m))
		}
		inner := f.innerNames()
		if len(inner) > 0 && b.isGroupName(f.name()) {
			return nil, rest.Invalid(f.path(), "%s must be one object, not a list", f.path())
		}
		if i := slices.IndexFunc(inner, isOption); i >= 0 {
			return nil, rest.Invalid(f.path(), "unknown field %q contains the option %s, which would have no effect there: move or remove it", f.path(), inner[i])
		}
		ignored = append(ignored, f.path())
	}
	return video.MergeIgnored(ignored), nil
}

// acceptedFields says which fields the request may have.
func (b *videoBody) acceptedFields(m *video.Model) string {
	if b.catalog == nil {
		return "a remix takes only a prompt"
	}
	names := slices.Clone(formatFields)
	for _, in := range m.Inputs {
		names = append(names, in.Name)
	}
	return fmt.Sprintf("besides the standard fields, %s takes %s", m.Name, strings.Join(names, ", "))
}

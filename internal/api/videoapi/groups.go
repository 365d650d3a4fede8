package videoapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
)

// Other video servers take options in groups, such as extra_params or diffusers_kwargs. A field in a group means the
// same as at the top level, except that it is never ignored: it is applied, or the request is refused.

// groupNames lists the groups. Other objects are not opened, because their fields may describe something else. For
// example, the width in "upscale_config": {"width": 1920} is not the width to render.
var groupNames = []string{
	"extra_body", "extra_params", "extra_args", "sampling_params", "parameters", "input",
	"extra_json", "diffusers_kwargs", "cache_dit_params", "skip_softmax_params", // SGLang
	"video_params", "sampling_params_list", // vLLM-Omni
}

const (
	// maxNesting limits the groups around a field.
	maxNesting = 6
	// maxSearchedBytes limits the unknown values that are searched for options, because decoding costs the leader's CPU.
	maxSearchedBytes = 16 << 10
)

// isGroupName reports whether a field with this name may be a group. A field that a model accepts is never one.
func (b *videoBody) isGroupName(name string) bool {
	name = strings.ToLower(shortName(name))
	return slices.Contains(groupNames, name) && !b.dependsOnModel(name)
}

// addGroup adds the fields in f, if f is a group or a member of one. It accepts an object, an object in a string, and
// the names group[member] and group.member.
func (b *videoBody) addGroup(f rawField) (isGroup bool, err error) {
	name := f.sent
	end := strings.IndexAny(name, "[.")
	if end >= 0 {
		name = name[:end]
	}
	if !b.isGroupName(name) {
		return false, nil
	}
	if len(f.groups) == maxNesting {
		return true, rest.Invalid(f.groups[0], "%s is nested more than %d levels deep", f.groups[0], maxNesting)
	}
	groups := append(slices.Clip(f.groups), shortName(name))
	if end >= 0 {
		f.sent = strings.Replace(f.sent[end+1:], "]", "", 1)
		f.groups = groups
		return true, b.add(f)
	}
	// Each level holds its own copies of the content, so only the outermost group may be large enough for an image.
	if len(f.groups) > 0 && len(f.content) > maxJSONFieldBytes {
		return true, rest.Invalid(f.path(), "%s exceeds %d KiB: send images as top-level fields", f.path(), maxJSONFieldBytes>>10)
	}
	content := f.unquoted()
	if !bytes.HasPrefix(content, []byte("{")) {
		return false, nil
	}
	if !json.Valid(content) {
		return true, rest.Invalid(f.path(), "%s is not a valid JSON object", f.path())
	}
	return true, b.readObject(bytes.NewReader(content), groups)
}

// innerNames lists the names inside a field, at any depth, in lowercase. It does not look into a large value.
func (f rawField) innerNames() []string {
	var names []string
	if end := strings.IndexAny(f.sent, "[."); end >= 0 && len(f.sent) <= maxSearchedBytes {
		names = strings.FieldsFunc(strings.ToLower(f.sent[end:]), func(r rune) bool { return strings.ContainsRune("[].", r) })
	}
	var value any
	if len(f.content) <= maxSearchedBytes && json.Unmarshal(f.unquoted(), &value) == nil {
		names = appendKeys(names, value)
	}
	return names
}

func appendKeys(keys []string, value any) []string {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			keys = appendKeys(keys, element)
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			keys = appendKeys(append(keys, strings.ToLower(key)), value[key])
		}
	}
	return keys
}

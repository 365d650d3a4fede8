package compat

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Missing compares two decoded JSON values, and lists what the current one has lost or changed. Objects may gain
// fields, and lose those in droppedFields. For the fields named in volatile, only the type is compared.
func Missing(released, current any, volatile ...string) []string {
	return missing("", released, current, volatile)
}

func missing(path string, released, current any, volatile []string) (out []string) {
	changed := []string{fmt.Sprintf("%s: was %v, is %v", path, released, current)}
	switch was := released.(type) {
	case map[string]any:
		currentValue, ok := current.(map[string]any)
		if !ok {
			return changed
		}
		for _, name := range slices.Sorted(maps.Keys(was)) {
			if isDropped(path + "." + name) {
				continue
			}
			if value, present := currentValue[name]; !present {
				out = append(out, path+"."+name+": removed")
			} else if !slices.Contains(volatile, name) || reflect.TypeOf(value) != reflect.TypeOf(was[name]) {
				out = append(out, missing(path+"."+name, was[name], value, volatile)...)
			}
		}
	case []any:
		currentValue, ok := current.([]any)
		if !ok || len(currentValue) != len(was) {
			return changed
		}
		for i := range was {
			out = append(out, missing(fmt.Sprintf("%s[%d]", path, i), was[i], currentValue[i], volatile)...)
		}
	default:
		if released != current {
			return changed
		}
	}
	return out
}

var arrayIndex = regexp.MustCompile(`\[\d+\]`)

func isDropped(path string) bool {
	path = arrayIndex.ReplaceAllString(path, "")
	return slices.ContainsFunc(droppedFields, func(field string) bool { return strings.HasSuffix(path, "."+field) })
}

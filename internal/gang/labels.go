package gang

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits of a gang's labels, which are kept in memory, in Consul and in the archive's index.
const (
	MaxLabels          = 16
	MaxLabelValueBytes = 128
)

// CheckLabels validates a gang's labels. The error joins one FieldError for each invalid label.
func CheckLabels(labels map[string]string) error {
	var f fieldErrors
	if len(labels) > MaxLabels {
		f.addInvalid("labels", "%d labels exceed the limit of %d", len(labels), MaxLabels)
		return errors.Join(f...)
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		switch value := labels[key]; {
		case !IsLabel(key):
			f.addInvalid("labels", "%.80q is not a valid key: use up to %d letters, digits, '.', '_', '-' and '/'", key, MaxLabelLen)
		case len(value) > MaxLabelValueBytes:
			f.addInvalid("labels", "the value of %s has %d bytes; the limit is %d", key, len(value), MaxLabelValueBytes)
		case !utf8.ValidString(value) || strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }):
			f.addInvalid("labels", "the value of %s must be printable text on one line", key)
		}
	}
	return errors.Join(f...)
}

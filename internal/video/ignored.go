package video

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxIgnoredBytes limits the encoded names in Request.Ignored, which every webhook delivery repeats.
	maxIgnoredBytes = 1024
	// moreIgnored ends a list from which names were omitted.
	moreIgnored = "..."
)

// MergeIgnored joins lists of ignored fields, in order and without duplicates. If the names exceed maxIgnoredBytes,
// the list ends early, with "...". The result shares no memory with the arguments.
func MergeIgnored(lists ...[]string) []string {
	var merged []string
	size := 0
	for _, name := range slices.Concat(lists...) {
		if slices.Contains(merged, name) {
			continue
		}
		size += len(gang.Encode(string(gang.Encode(name)))) // a delivery stores its JSON body as a string
		if size > maxIgnoredBytes || name == moreIgnored {
			return append(merged, moreIgnored)
		}
		merged = append(merged, name)
	}
	return merged
}

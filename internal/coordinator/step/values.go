package step

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	maxStoredMessage = 500  // limits a stored message, in bytes
	MaxCause         = 2000 // limits an error that is shown but not stored, in bytes
)

// Clip truncates a message that is stored in a record. It drops the middle, because a chain of wrapped errors ends
// with its cause.
func Clip(s string) string { return Elide(s, maxStoredMessage) }

// Elide shortens s to about limit bytes by replacing its middle with an ellipsis.
func Elide(s string, limit int) string {
	if len(s) <= limit+len("...") {
		return s
	}
	return strings.ToValidUTF8(s[:limit/2]+gang.ElisionMark(s)+s[len(s)-limit/2:], "")
}

// SortedKeys returns the sorted keys of a map. The state machine iterates over them, so that its effects do not
// depend on map order.
func SortedKeys[K ~string, V any](m map[K]V) []K {
	keys := slices.AppendSeq(slices.Grow([]K(nil), len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}

// Postpone moves a deadline to the given time, unless it is already later.
func Postpone(deadline *time.Time, to time.Time) {
	if to.After(*deadline) {
		*deadline = to
	}
}

// Latest returns the latest of one or more times.
func Latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// Earliest returns the earliest of one or more times.
func Earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

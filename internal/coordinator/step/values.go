package step

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	maxWhy   = 500  // bytes of a stored message
	MaxCause = 2000 // bytes of an error that is shown but not stored
)

// Clip truncates a message that is stored in a record. It drops the middle, because a chain of wrapped errors ends
// with its cause.
func Clip(s string) string { return Elide(s, maxWhy) }

// Elide keeps at most limit bytes from the two ends of s.
func Elide(s string, limit int) string {
	if len(s) <= limit+len("...") {
		return s
	}
	return strings.ToValidUTF8(s[:limit/2]+gang.ElisionMark(s)+s[len(s)-limit/2:], "")
}

func SortedKeys[K ~string, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Postpone moves a deadline to the given time, unless it is already later.
func Postpone(deadline *time.Time, to time.Time) {
	if to.After(*deadline) {
		*deadline = to
	}
}

func Latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// Earliest returns the earliest of one or more times.
func Earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

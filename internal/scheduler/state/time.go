package state

import (
	"time"
)

// Earlier returns the earlier of two times.
func Earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Exceeds reports whether a time exceeds a limit. The zero time is no limit.
func Exceeds(at, limit time.Time) bool { return !limit.IsZero() && at.After(limit) }

// TimeUntil returns the time from now until at, rounded to seconds for messages.
func TimeUntil(at, now time.Time) time.Duration { return max(0, at.Sub(now)).Round(time.Second) }

package webhook

import (
	"net/http"
	"strconv"
	"time"
)

// retryDelays holds the delay after the first attempt, the second, and so on. With jitter, they add up to about a
// day, so a receiver that is down overnight misses nothing.
var retryDelays = [...]time.Duration{
	5 * time.Second,
	30 * time.Second,
	2 * time.Minute,
	10 * time.Minute,
	30 * time.Minute,
	1 * time.Hour,
	2 * time.Hour,
	4 * time.Hour,
	6 * time.Hour,
	8 * time.Hour,
}

const (
	// jitterShare is the largest fraction of a delay that jitter adds to it.
	jitterShare = 0.2
	// maxRetryAfter caps the delay that a receiver can request with Retry-After.
	maxRetryAfter = 8 * time.Hour
	// maxAge is how long after its first attempt a message is still retried.
	maxAge = 28 * time.Hour
)

// Next returns when to retry a message after the given number of failed attempts. more is false if the message should
// be abandoned.
//
// first is the time of the first attempt, and now is when the last one ended. retryAfter is the delay that the
// receiver requested. jitter is a random number from 0 to 1, which spreads out messages that failed together.
func Next(attempts int, first, now time.Time, retryAfter time.Duration, jitter float64) (at time.Time, more bool) {
	if attempts > len(retryDelays) {
		return time.Time{}, false
	}
	delay := max(retryDelays[max(attempts, 1)-1], min(retryAfter, maxRetryAfter))
	at = now.Add(delay + time.Duration(jitter*jitterShare*float64(delay)))
	if at.Sub(first) > maxAge {
		return time.Time{}, false
	}
	return at, true
}

// parseRetryAfter parses a Retry-After header (RFC 9110, section 10.2.3), which holds seconds or a date. It returns 0
// for an invalid value or a past date.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil { // any 32-bit number of seconds fits in a Duration
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(header)
	if err != nil {
		return 0
	}
	return max(at.Sub(now), 0)
}

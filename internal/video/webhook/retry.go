package webhook

import (
	"net/http"
	"strconv"
	"time"
)

// pauses follow the first attempt, the second, and so on. With what jitter adds they take
// about a day: a receiver that was down over night misses nothing.
var pauses = [...]time.Duration{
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
	// jitterShare of a pause is the most that jitter adds to it.
	jitterShare = 0.2
	// maxRetryAfter bounds how long a receiver can have one attempt wait.
	maxRetryAfter = 8 * time.Hour
	// maxAge is for how long after its first attempt a message is sent again.
	maxAge = 28 * time.Hour
)

// Next says when to send a message again of which so many attempts have failed, or that it is
// to be given up. first is when it was first sent, now when the last attempt ended, retryAfter
// what the receiver asked for then, and jitter a random number from 0 to 1: it parts messages
// that failed together.
func Next(attempts int, first, now time.Time, retryAfter time.Duration, jitter float64) (at time.Time, more bool) {
	if attempts > len(pauses) {
		return time.Time{}, false
	}
	pause := max(pauses[max(attempts, 1)-1], min(retryAfter, maxRetryAfter))
	at = now.Add(pause + time.Duration(jitter*jitterShare*float64(pause)))
	if at.Sub(first) > maxAge {
		return time.Time{}, false
	}
	return at, true
}

// parseRetryAfter reads the header of that name (RFC 9110, section 10.2.3): seconds or a date.
// It is 0 for what is neither, or over.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil { // 32 bits of them fit into a Duration
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(header)
	if err != nil {
		return 0
	}
	return max(at.Sub(now), 0)
}

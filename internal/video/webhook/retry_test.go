package webhook

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

var noon = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

func TestNext_SchedulesRetries(t *testing.T) {
	for _, c := range []struct {
		what       string
		attempts   int
		age        time.Duration // since the first attempt
		retryAfter time.Duration
		jitter     float64
		want       time.Duration // 0 means no retry
	}{
		{"short delay after the first attempt", 1, 0, 0, 0, 5 * time.Second},
		{"longer delay after later attempts", 6, time.Hour, 0, 0, time.Hour},
		{"jitter adds to the delay", 6, time.Hour, 0, 0.5, 66 * time.Minute},
		{"Retry-After extends the delay", 1, 0, time.Minute, 0, time.Minute},
		{"jitter adds to Retry-After", 1, 0, 100 * time.Second, 0.5, 110 * time.Second},
		{"Retry-After does not shorten the delay", 6, time.Hour, time.Minute, 0, time.Hour},
		{"Retry-After is capped", 1, 0, 1000 * time.Hour, 0, 8 * time.Hour},
		{"the last retry", 10, 14 * time.Hour, 0, 0, 8 * time.Hour},
		{"no retry after the last delay", 11, 22 * time.Hour, 0, 0, 0},
		{"no retry after maxAge", 3, 27 * time.Hour, 2 * time.Hour, 0, 0},
	} {
		now := noon.Add(c.age)
		at, more := Next(c.attempts, noon, now, c.retryAfter, c.jitter)
		if more != (c.want != 0) || more && at.Sub(now) != c.want {
			t.Errorf("%s: delay = %v, retry = %v; want %v", c.what, at.Sub(now), more, c.want)
		}
	}
}

// With any jitter, all retry delays fit within maxAge.
func TestNext_RetriesForAboutADay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		last := noon
		attempts := 1
		for {
			failed := last.Add(time.Duration(rapid.Int64Range(0, int64(sendTimeout)).Draw(t, "took")))
			at, more := Next(attempts, noon, failed, 0, rapid.Float64Range(0, 1).Draw(t, "jitter"))
			if !more {
				break
			}
			last = at
			attempts++
		}
		if age := last.Sub(noon); attempts != len(retryDelays)+1 || age < 20*time.Hour || age > maxAge {
			t.Errorf("there are %d attempts in %v, want every retry used, within 20 hours to maxAge", attempts, age)
		}
	})
}

func TestParseRetryAfter_ReadsSecondsAndDates(t *testing.T) {
	for header, want := range map[string]time.Duration{
		"120":                            2 * time.Minute,
		"0":                              0,
		"Mon, 01 Jun 2026 12:05:00 GMT":  5 * time.Minute,
		"Monday, 01-Jun-26 12:05:00 GMT": 5 * time.Minute,
		"Mon, 01 Jun 2026 11:00:00 GMT":  0, // in the past
		"-5":                             0,
		"1.5":                            0,
		"soon":                           0,
		"":                               0,
		"99999999999999999999":           0,
	} {
		if got := parseRetryAfter(header, noon); got != want {
			t.Errorf("%q: %v, want %v", header, got, want)
		}
	}
}

// The receiver controls the header.
func FuzzRetryAfter(f *testing.F) {
	for _, seed := range []string{"120", "4294967295", "Mon, 01 Jun 2026 12:05:00 GMT", "Fri, 31 Dec 9999 23:59:59 GMT", "Mon Jun  1 12:05:00 2026"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, header string) {
		delay := parseRetryAfter(header, noon)
		at, more := Next(1, noon, noon, delay, 1)
		if delay < 0 || !more || at.Before(noon.Add(retryDelays[0])) || at.After(noon.Add(maxAge)) {
			t.Errorf("%q asks for %v: the next attempt is at %v, %v", header, delay, at, more)
		}
	})
}

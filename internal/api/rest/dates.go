package rest

import (
	"net/url"
	"time"
)

// DateRange returns the bounds of the day or month that a parameter names. Both are zero if it is absent.
func DateRange(values url.Values, name string) (start, end time.Time, err error) {
	text := values.Get(name)
	if text == "" {
		return start, end, nil
	}
	start, err = time.Parse(time.DateOnly, text)
	if err == nil {
		return start, start.AddDate(0, 0, 1), nil
	}
	start, err = time.Parse("2006-01", text)
	if err == nil {
		return start, start.AddDate(0, 1, 0), nil
	}
	return start, end, Invalid(name, "invalid %s %q: expected a date such as 2026-03-14, or a month such as 2026-03", name, text)
}

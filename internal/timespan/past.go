package timespan

import (
	"errors"
	"flag"
	"strconv"
	"strings"
	"time"
)

// ParsePast reads an age before now ("12h", "7d", "2w"), a UTC date or an RFC 3339 time.
func ParsePast(text string, now time.Time) (time.Time, error) {
	if age, err := Parse(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	if number, inWeeks := strings.CutSuffix(text, "w"); inWeeks {
		if weeks, err := strconv.ParseUint(number, 10, 10); err == nil {
			return now.Add(-time.Duration(weeks) * 7 * 24 * time.Hour), nil
		}
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if at, err := time.Parse(layout, text); err == nil && at.Unix() > 0 {
			return at, nil
		}
	}
	return time.Time{}, errors.New("expected an age such as 2h or 7d, a date such as 2026-03-14, or a time such as 2026-03-14T09:00:00Z")
}

// PastVar declares a flag with the syntax of ParsePast. It leaves target unchanged if the flag is not given.
func PastVar(flags *flag.FlagSet, target *time.Time, name string, now func() time.Time, usage string) {
	flags.Func(name, usage, func(text string) (err error) {
		*target, err = ParsePast(text, now())
		return err
	})
}

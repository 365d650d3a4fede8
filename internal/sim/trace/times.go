package trace

import (
	"cmp"
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/timespan"
)

// timeKind is the way in which a trace writes points in time. Its values appear in error messages.
type timeKind string

const (
	timeNumber timeKind = "a number"
	timeLocal  timeKind = "a date without a time zone"
	timeZoned  timeKind = "a date with a time zone"
)

// maxUnixSeconds is in the year 2223, and fits in a time.Duration.
const maxUnixSeconds = 8e9

var (
	// elapsedPattern matches Slurm's 1-02:03:04, pandas' "1 days 02:03:04" and a spreadsheet's 26:03:04.
	elapsedPattern      = regexp.MustCompile(`^(?:(\d+)(?:-| days?,? ))?(\d+):([0-5]?\d):([0-5]?\d(?:\.\d+)?)$`)
	twoFieldTimePattern = regexp.MustCompile(`^\d+:\d\d$`)
	yearLastPattern     = regexp.MustCompile(`^(\d\d?)([-./])(\d\d?)[-./](\d{4}|\d\d)\b`)
	dateTimePattern     = regexp.MustCompile(`^(.+?)(?:(?:T|,? )(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? ?([AP]M)? ?(Z|UTC|GMT|[-+][\d:]+)?(?: UTC)?)?$`)

	dateLayouts = []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "2006年1月2日", "2-Jan-2006", "2-Jan-06", "2 Jan 2006", "2 January 2006",
		"Jan 2, 2006", "January 2, 2006", "Mon, 2 Jan 2006",
	}
)

// fromSeconds converts seconds to a duration, rounded to the millisecond.
func fromSeconds(s float64) time.Duration {
	return time.Duration(math.Round(s*1000)) * time.Millisecond
}

// duration parses seconds, [DAYS-]HH:MM:SS or a value with units such as 1h30m.
func (l Locale) duration(text string) (time.Duration, error) {
	s, err := l.number(text)
	if errors.Is(err, errSyntax) {
		s, err = parseElapsed(text)
	}
	if err == nil && (s < 0 || s > maxTime.Seconds()) {
		return 0, errSyntax
	}
	return fromSeconds(s), err
}

func parseElapsed(text string) (seconds float64, err error) {
	if m := elapsedPattern.FindStringSubmatch(text); m != nil {
		for i, unit := range []float64{86400, 3600, 60, 1} {
			n, _ := strconv.ParseFloat(m[i+1], 64) // 0 if there are no days
			seconds += n * unit
		}
		return seconds, nil
	}
	if twoFieldTimePattern.MatchString(text) {
		return 0, ambiguityError("write HH:MM:SS")
	}
	d, err := timespan.Parse(strings.ReplaceAll(text, " ", ""))
	return d.Seconds(), err
}

// instant parses a point in time, as the time since 1970 or since the trace's own origin.
func (l Locale) instant(text string) (time.Duration, timeKind, error) {
	s, err := l.number(strings.TrimSpace(strings.TrimSuffix(text, "s")))
	kind := timeNumber
	if errors.Is(err, errSyntax) {
		var t time.Time
		t, kind, err = l.date(text)
		s = float64(t.UnixMilli()) / 1000
	}
	for kind == timeNumber && s >= 1e11 && s < 1e19 { // convert Unix milliseconds, microseconds or nanoseconds to seconds
		s /= 1000
	}
	if err == nil && (s < 0 || s > maxUnixSeconds) {
		err = errSyntax
	}
	return fromSeconds(s), kind, err
}

// date parses a date with an optional time of day and zone. Without a zone, it is UTC.
func (l Locale) date(text string) (time.Time, timeKind, error) {
	m := dateTimePattern.FindStringSubmatch(strings.ToUpper(strings.Join(strings.Fields(text), " ")))
	if m == nil {
		return time.Time{}, "", errSyntax
	}
	day, err := l.day(m[1])
	if err != nil {
		return day, "", err
	}
	kind := timeZoned
	zone := strings.ReplaceAll(m[5], ":", "")
	switch zone {
	case "":
		kind = timeLocal
		zone = "Z"
	case "UTC", "GMT":
		zone = "Z"
	}
	t, err := parseTime(day.Format("2006-01-02 ")+cmp.Or(m[2], "0:00")+cmp.Or(m[3], ":00")+m[4]+zone,
		"2006-01-02 15:04:05Z0700", "2006-01-02 15:04:05Z07", "2006-01-02 3:04:05PMZ0700")
	return t, kind, err
}

func (l Locale) day(text string) (time.Time, error) {
	m := yearLastPattern.FindStringSubmatch(text)
	if m == nil || m[0] != text {
		return parseTime(text, dateLayouts...)
	}
	day, month := m[1], m[3]
	switch {
	case l.DateOrder == monthFirst:
		day, month = month, day
	case l.DateOrder == "" && day != month:
		return time.Time{}, ambiguityError("set -date-order to dmy or mdy")
	}
	return parseTime(day+" "+month+" "+m[4], "2 1 2006", "2 1 06")
}

// dateOrderOf returns the only order in which text can be a date, or "".
func dateOrderOf(text string) string {
	m := yearLastPattern.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	first, _ := strconv.Atoi(m[1])
	second, _ := strconv.Atoi(m[3])
	switch {
	case second > 12:
		return monthFirst
	case first > 12 || m[2] == ".":
		return dayFirst
	}
	return ""
}

func parseTime(text string, layouts ...string) (time.Time, error) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errSyntax
}

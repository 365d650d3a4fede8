package trace

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

const oneDay = 24 * time.Hour

var (
	titleWord = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+|\p{Lo}+`)

	unitNames = map[time.Duration][]string{
		time.Nanosecond:  {"ns", "nsec", "nanos", "nanosecond", "nanoseconds"},
		time.Microsecond: {"us", "µs", "μs", "usec", "micros", "microsecond", "microseconds"},
		time.Millisecond: {"ms", "msec", "msecs", "millis", "millisecond", "milliseconds", "毫秒"},
		time.Second:      {"s", "sec", "secs", "second", "seconds", "秒"},
		time.Minute:      {"m", "min", "mins", "minute", "minutes", "minuten", "minutos", "分", "分钟"},
		time.Hour:        {"h", "hr", "hrs", "hour", "hours", "stunden", "heures", "horas", "小时"},
		oneDay:           {"d", "day", "days", "tage", "jours", "días", "天"},
		7 * oneDay:       {"wk", "week", "weeks"},
	}
)

// titleUnit returns the last unit of time that a title names, or 0 if it names none.
func titleUnit(title string) time.Duration {
	words := titleWord.FindAllString(title, -1)
	for i, word := range slices.Backward(words) {
		word = strings.ToLower(word)
		if i == 0 && len(words) > 1 && (word == "min" || len(word) == 1) { // these prefixes are not units, as in min_runtime and Grid Engine's h_rt
			break
		}
		for unit, names := range unitNames {
			if slices.Contains(names, word) {
				return unit
			}
		}
	}
	return 0
}

// inSeconds converts a bare number in a column whose title names a unit other than seconds.
// It reports false for any other cell, such as 1h30m or a date.
func (r *reader) inSeconds(column string) (float64, bool) {
	unit := r.units[column]
	if unit == 0 || unit == time.Second {
		return 0, false
	}
	n, err := r.locale.number(r.text(column))
	return n * unit.Seconds(), err == nil
}

// timeUnits returns the unit that the title of each time column names.
func (h *header) timeUnits() map[string]time.Duration {
	units := make(map[string]time.Duration)
	for _, column := range []string{ColumnSubmit, ColumnDuration, ColumnEstimate, ColumnDeadline, ColumnStart, ColumnEnd, ColumnElastic} {
		if i, ok := h.index[column]; ok {
			units[column] = titleUnit(h.titles[i])
		}
	}
	return units
}

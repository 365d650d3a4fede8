package ledger

import (
	"fmt"
	"iter"
	"time"
)

const (
	// historyMonths is how many months are kept before the current one.
	historyMonths = 12

	monthLayout = "2006-01"
	day         = 24 * time.Hour
)

func historyStart(now time.Time) time.Time {
	year, month, _ := now.UTC().Date()
	return time.Date(year, month-historyMonths, 1, 0, 0, 0, 0, time.UTC)
}

// interval is a span of time in Unix milliseconds.
type interval struct{ from, until int64 }

func (v interval) millis() int64 { return v.until - v.from }

// days yields the midnight of each UTC day that the history retains, and the part of the interval on that day.
func (v interval) days() iter.Seq2[time.Time, interval] {
	return func(yield func(time.Time, interval) bool) {
		for at := max(v.from, historyStart(time.UnixMilli(v.until)).UnixMilli()); at < v.until; {
			midnight := time.UnixMilli(at).UTC().Truncate(day)
			next := min(v.until, midnight.Add(day).UnixMilli())
			if !yield(midnight, interval{at, next}) {
				return
			}
			at = next
		}
	}
}

// months counts the months of the days that days yields.
func (v interval) months() (n int) {
	for date := range v.days() {
		if n == 0 || date.Day() == 1 {
			n++
		}
	}
	return n
}

// periodOf returns the name of the day, ISO week or month of a date. It returns "" for any other length.
func periodOf(date time.Time, length string) string {
	switch length {
	case "day":
		return date.Format(time.DateOnly)
	case "week":
		year, week := date.ISOWeek()
		return fmt.Sprintf("%d-W%02d", year, week)
	case "month":
		return date.Format(monthLayout)
	}
	return ""
}

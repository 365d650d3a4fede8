package timespan

import (
	"testing"
	"time"
)

func TestParsePast(t *testing.T) {
	now := time.Date(2026, 3, 14, 9, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"12h": "2026-03-13 21:30:00", "7d": "2026-03-07 09:30:00", "2w": "2026-02-28 09:30:00", "0": "2026-03-14 09:30:00",
		"2026-01-02": "2026-01-02 00:00:00", "2026-01-02T03:00:00+02:00": "2026-01-02 01:00:00",
	} {
		if got, err := ParsePast(text, now); err != nil || got.UTC().Format(time.DateTime) != want {
			t.Errorf("ParsePast(%q) = %v, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "7", "-1h", "w", "-1w", "99999999w", "yesterday", "03/04/2026", "1960-01-01"} {
		if got, err := ParsePast(text, now); err == nil {
			t.Errorf("ParsePast(%q) = %v, want an error", text, got)
		}
	}
}

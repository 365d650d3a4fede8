package timespan

import (
	"testing"
	"time"
)

func TestParse_Valid(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "0.5d": 12 * time.Hour, ".5d30m1s": 12*time.Hour + 30*time.Minute + time.Second,
		"-1d1h": -25 * time.Hour, "+1d": 24 * time.Hour, "0d": 0, "0": 0, "1h30m": 90 * time.Minute, "106751d": 106751 * 24 * time.Hour,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestParse_Invalid(t *testing.T) {
	for _, text := range []string{"", "d", ".d", "1..d", "7", "1d0", "1d12", "1d-1h", "1d1d", "1h1d", "1 d", "1w", "106752d", "106751d24h"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", text, got)
		}
	}
}

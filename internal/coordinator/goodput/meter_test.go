package goodput

import (
	"testing"
	"time"
)

func TestRecent_CoversTheLastHour(t *testing.T) {
	var m Meter
	now := time.Unix(1_800_000_000, 0)
	expect := func(minutes, idle, overhead, running int, want float64, wantPeriod time.Duration) {
		t.Helper()
		for range minutes {
			now = now.Add(time.Minute)
			m.Sample(now, idle, overhead, running)
		}
		if got, period := m.Recent(); got != want || period != wantPeriod {
			t.Errorf("got %v over %s, want %v over %s", got, period, want, wantPeriod)
		}
	}
	expect(1, 8, 0, 0, 0, 0)
	expect(10, 1, 1, 6, 0.75, 10*time.Minute)
	m.RecordLostTime(4, 10*time.Minute)
	expect(10, 1, 1, 6, 0.5, 20*time.Minute)
	expect(60, 0, 0, 8, 1, time.Hour)
}

package step

import (
	"slices"
	"testing"
	"time"
)

func TestTimers_TakeReturnsEachDueKeyOnce(t *testing.T) {
	var timers Timers[string]
	expect := func(at int64, want ...string) {
		t.Helper()
		if got := timers.Take(time.Unix(at, 0)); !slices.Equal(got, want) {
			t.Errorf("due at %d: %v, want %v", at, got, want)
		}
	}
	expect(0)
	for key, at := range map[string]int64{"a": 2, "b": 1, "c": 2, "postponed": 1, "woken": 3, "distant": 99} {
		timers.Set(key, time.Unix(at, 0))
	}
	timers.Set("postponed", time.Unix(3, 0))
	timers.Wake("woken")
	expect(0, "woken")
	expect(2, "a", "b", "c")
	expect(3, "postponed")
	timers.WakeAll()
	expect(3, "distant")
	expect(99)
}

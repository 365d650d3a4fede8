package agent

import (
	"context"
	"runtime/debug"
	"testing"
)

func TestTuneGC_EnvironmentOverridesDefaults(t *testing.T) {
	// The runtime reads the variables only at startup, so the test sets their values itself.
	const percent, limit = 150, 8 << 30
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		gogc, gomemlimit string
		keepsPercent     bool
		limit            int64
	}{
		{"", "", false, defaultMemoryLimit},
		{"150", "", true, defaultMemoryLimit},
		{"", "8GiB", false, limit},
	} {
		t.Setenv("GOGC", c.gogc)
		t.Setenv("GOMEMLIMIT", c.gomemlimit)
		tuneGC(ended)
		if p, l := debug.SetGCPercent(percent), debug.SetMemoryLimit(limit); (p == percent) != c.keepsPercent || l != c.limit {
			t.Errorf("%+v: got GC percent %d, memory limit %d", c, p, l)
		}
	}
}

func TestGCPercent_GrowsWithTheHeap(t *testing.T) {
	for liveMiB, want := range map[uint64]int{0: 100, 15: 100, 50: 400, 160: 1000, 1200: 1000} {
		if got := gcPercent(liveMiB << 20); got != want {
			t.Errorf("GOGC is %d for %d MiB, want %d", got, liveMiB, want)
		}
	}
}

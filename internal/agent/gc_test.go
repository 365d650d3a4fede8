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
		tuneGC(ended, func() uint64 { return 0 })
		if p, l := debug.SetGCPercent(percent), debug.SetMemoryLimit(limit); (p == percent) != c.keepsPercent || l != c.limit {
			t.Errorf("%+v: got GC percent %d, memory limit %d", c, p, l)
		}
	}
}

func TestGCTuner_FollowsTheRateOfSubmissions(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond, seconds uint64
		atLeast, atMost    int
	}{
		"idle":                            {0, 600, 100, 100},
		"the specified rate":              {14, 600, 100, 100},
		"five seconds of it all at once":  {70, 1, 100, 100},
		"the start of ten times the rate": {140, 3, 400, 600},
		"ten times the rate":              {140, 10, 1000, 1000},
		"a flood":                         {1000, 600, 1000, 1000},
	} {
		var tuner gcTuner
		percent := 0
		for second := range c.seconds + 1 {
			percent = tuner.sample(second * c.perSecond)
		}
		if percent < c.atLeast || percent > c.atMost {
			t.Errorf("%s: GOGC is %d, want %d to %d", name, percent, c.atLeast, c.atMost)
		}
	}
}

package agent

import (
	"runtime/debug"
	"testing"
)

func TestEnvironmentOverridesGCDefaults(t *testing.T) {
	// The runtime reads the variables only at startup, so the test sets their values itself.
	const percent, limit = 150, 8 << 30
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	for _, c := range []struct {
		gogc, gomemlimit string
		percent          int
		limit            int64
	}{
		{"", "", defaultGCPercent, defaultMemoryLimit},
		{"150", "", percent, defaultMemoryLimit},
		{"", "8GiB", defaultGCPercent, limit},
	} {
		t.Setenv("GOGC", c.gogc)
		t.Setenv("GOMEMLIMIT", c.gomemlimit)
		setGCDefaults()
		if p, l := debug.SetGCPercent(percent), debug.SetMemoryLimit(limit); p != c.percent || l != c.limit {
			t.Errorf("%+v: got GC percent %d, memory limit %d", c, p, l)
		}
	}
}

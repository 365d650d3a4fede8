package agent

import (
	"os"
	"runtime/debug"
)

// A collection scans the goroutine stacks of thousands of node connections and delays the
// submissions that arrive meanwhile. The agent therefore collects less often than Go's
// default, within a soft limit that keeps it under 2 GiB with a full queue.
const (
	defaultGCPercent   = 400
	defaultMemoryLimit = 1800 << 20
)

// setGCDefaults applies the agent's defaults for GOGC and GOMEMLIMIT where the environment sets none.
func setGCDefaults() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(defaultGCPercent)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(defaultMemoryLimit)
	}
}

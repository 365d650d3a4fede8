package checkpoints

import (
	"slices"
	"time"
)

// scanShare limits scanning to this fraction of the time.
const scanShare = 10

// scanPace holds the durations of the latest scans. A large directory makes every scan slow. A few slow ones have
// only waited for the file system, as during the rename of a large file, and must not delay the end of that save.
type scanPace [4]time.Duration

// next records a scan, and returns the least time from its start to that of the next.
func (p *scanPace) next(took time.Duration) time.Duration {
	copy(p[:], p[1:])
	p[len(p)-1] = took
	return scanShare * slices.Min(p[:])
}

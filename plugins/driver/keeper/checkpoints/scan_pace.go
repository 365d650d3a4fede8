package checkpoints

import (
	"slices"
	"time"
)

// scanShare limits scanning to 1/scanShare of the time.
const scanShare = 10

// scanPace holds the durations of the latest scans, and derives the time until the next scan from the shortest of them.
//
// A large directory makes every scan slow, so its scans are spaced out. If only a few scans are slow, they merely
// waited for the file system, as during the rename of a large file. Such scans must not delay the detection of a
// finished save.
type scanPace [4]time.Duration

// next records a scan's duration, and returns the minimum time from its start to the start of the next scan.
func (p *scanPace) next(took time.Duration) time.Duration {
	copy(p[:], p[1:])
	p[len(p)-1] = took
	return scanShare * slices.Min(p[:])
}

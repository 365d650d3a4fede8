package gang

import (
	"slices"
	"time"
)

const (
	// From the second failure on, the backoff doubles from firstBackoff up to maxBackoff.
	firstBackoff = 5 * time.Second
	maxBackoff   = 5 * time.Minute
	// MaxAvoided limits Record.Avoid.
	MaxAvoided = 16
)

// Backoff returns how long a gang waits after the given number of consecutive failures. It is 0 after the first, and
// then 5 s, 10 s, 20 s and so on, up to 5 minutes.
func Backoff(failures int) time.Duration {
	if failures < 2 {
		return 0
	}
	d := firstBackoff
	for i := 2; i < failures && d < maxBackoff; i++ {
		d *= 2
	}
	return min(d, maxBackoff)
}

// AddAvoided returns the list avoid with node appended, unless it is already listed. Beyond MaxAvoided nodes, it
// drops the oldest. It does not modify avoid.
func AddAvoided(avoid []string, node string) []string {
	if slices.Contains(avoid, node) {
		return avoid
	}
	avoid = append(slices.Clone(avoid), node)
	return avoid[max(0, len(avoid)-MaxAvoided):]
}

package checkpoints

import (
	"testing"
	"time"
)

func TestScanPace_BacksOffForALargeDirectoryButNotForABlockedScan(t *testing.T) {
	const fast, slow = time.Millisecond, time.Second
	for _, c := range []struct {
		scans []time.Duration
		want  time.Duration
	}{
		{[]time.Duration{fast, fast, fast, slow}, 10 * fast},
		{[]time.Duration{fast, fast, slow, slow}, 10 * fast},
		{[]time.Duration{fast, slow, slow, slow, slow}, 10 * slow},
	} {
		var pace scanPace
		var got time.Duration
		for _, took := range c.scans {
			got = pace.next(took)
		}
		if got != c.want {
			t.Errorf("after %v: got %v, want %v", c.scans, got, c.want)
		}
	}
}

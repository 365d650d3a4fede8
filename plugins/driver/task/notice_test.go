package task

import (
	"testing"
	"time"

	"github.com/gangd/gangd/plugins/driver/spot"
)

func TestNotices_GoneAt(t *testing.T) {
	now := time.Unix(1000, 0)
	for notice, want := range map[spot.Notice]int64{
		{}:                             0,
		{GoneAt: now.Add(time.Minute)}: 1120,
		{GoneAt: now.Add(-time.Hour)}:  0,
		{GoneAt: now, Reason: "AWS will hibernate the instance"}: 0,
	} {
		if got := (&notices{newest: notice}).goneAt(now); got != want {
			t.Errorf("%+v: got %d, want %d", notice, got, want)
		}
	}
}

package simulation

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
)

func TestReplayLog_LongGangs(t *testing.T) {
	log := &replayLog{last: replay.Step{At: time.Unix(0, 0)}}
	for want, d := range map[string]scheduler.Decision{
		"moved, graceful, for wide":       scheduler.Stop{Cause: scheduler.Moved, Mode: scheduler.Graceful, To: 1, For: "wide"},
		"moved, graceful, to faster GPUs": scheduler.Stop{Cause: scheduler.Moved, Mode: scheduler.Graceful, To: 1},
		"to start at 01-08 00:00:00.000":  scheduler.Reserve{Start: log.last.At.Add(168 * time.Hour)},
	} {
		if _, got := log.decisionText(d); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

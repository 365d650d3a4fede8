package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/sim"
)

func TestTraceProgress(t *testing.T) {
	var out strings.Builder
	var now time.Time
	observe := traceProgress(&out, func() time.Time { return now }, "Policy easy", 9)
	for range 3 {
		now = now.Add(traceProgressInterval / 2)
		_ = observe(sim.Record{At: time.Hour, Fact: sim.Finished{}})
	}
	if want := "Policy easy: 2 of 9 jobs ended, 1h0m0s simulated.\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

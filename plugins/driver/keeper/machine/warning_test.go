package machine

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

func TestWarning_ReportedUpToALimit(t *testing.T) {
	m := newTestMachine("")
	applyEvents(t, m, []Event{admit, readyA, readyB, runOrder, dispatchedOK})
	warnings := []runner.Warning{{Attempt: runner.Attempt{Gang: "stale", Number: 1}}, {Attempt: sea1, Rank: new(int)}}
	warnings = append(warnings, slices.Repeat([]runner.Warning{{Attempt: sea1}}, maxWarnings)...)
	var suspects []uint32
	for _, w := range warnings {
		for _, a := range m.Apply(t0, RankMessage{1, w}) {
			suspects = append(suspects, a.(Report).GetWarning().GetSuspect())
		}
	}
	if want := append([]uint32{0}, slices.Repeat([]uint32{3}, maxWarnings-1)...); !slices.Equal(suspects, want) {
		t.Errorf("suspects = %v, want %v", suspects, want)
	}
}

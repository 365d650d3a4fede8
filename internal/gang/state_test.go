package gang

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestGangTransitions(t *testing.T) {
	checkTransitions(t, Transitions(), map[State]string{
		Queued:     "reserved launching stopping failed cancelled",
		Reserved:   "queued launching stopping failed cancelled",
		Launching:  "running preempting recovering stopping",
		Running:    "finishing preempting recovering stopping",
		Finishing:  "succeeded recovering stopping",
		Preempting: "queued finishing recovering stopping",
		Recovering: "queued finishing stopping failed",
		Stopping:   "cancelled failed",
		Succeeded:  "",
		Failed:     "",
		Cancelled:  "",
	})
}

func TestLaneTransitions(t *testing.T) {
	checkTransitions(t, LaneTransitions(), map[LaneState]string{
		LaneOpening: "idle closing lost closed",
		LaneIdle:    "busy closing lost closed",
		LaneBusy:    "idle closing lost closed",
		LaneClosing: "closed lost",
		LaneLost:    "closed",
		LaneClosed:  "",
	})
}

// checkTransitions compares every pair of states with the expected legal transitions.
func checkTransitions[S ~string](t *testing.T, table Table[S], legal map[S]string) {
	t.Helper()
	if len(table) != len(legal) {
		t.Errorf("the table has %d states, want %d", len(table), len(legal))
	}
	for _, row := range table {
		want, known := legal[row.From]
		if !known {
			t.Errorf("%s is in the table, and not in this test", row.From)
		}
		for to := range legal {
			got, err := table.Next(row.From, to)
			if slices.Contains(strings.Fields(want), string(to)) {
				if err != nil || got != to {
					t.Errorf("%s to %s = %s, %v; want it legal", row.From, to, got, err)
				}
				continue
			}
			if !errors.Is(err, ErrIllegalTransition) || got != row.From {
				t.Errorf("%s to %s = %s, %v; want it refused, and the old state", row.From, to, got, err)
			}
		}
	}
	if _, err := table.Next("asleep", table[0].From); !errors.Is(err, ErrIllegalTransition) {
		t.Errorf("from an unknown state: %v, want it refused", err)
	}
}

func TestTransitions_TerminalStatesHaveNone(t *testing.T) {
	for _, row := range Transitions() {
		if got := len(row.To) == 0; got != row.From.Terminal() {
			t.Errorf("%s: no exits is %t, Terminal() is %t", row.From, got, row.From.Terminal())
		}
	}
}

func TestTransitions_EveryStateCanReachAnEnd(t *testing.T) {
	for _, row := range Transitions() {
		if row.From.Terminal() {
			continue
		}
		for _, end := range []State{Succeeded, Failed, Cancelled} {
			if canReach(Transitions(), row.From, end) {
				continue
			}
			if row.From == Stopping && end == Succeeded {
				continue // a stopping gang can only be cancelled or fail
			}
			t.Errorf("state %s cannot reach %s", row.From, end)
		}
	}
	for _, row := range LaneTransitions() {
		if row.From != LaneClosed && !canReach(LaneTransitions(), row.From, LaneClosed) {
			t.Errorf("lane state %s cannot reach closed", row.From)
		}
	}
}

// A gang can be stopped permanently at any time, with one transition.
func TestTransitions_EveryActiveStateAllowsStopping(t *testing.T) {
	for _, row := range Transitions() {
		_, err := row.From.Next(Stopping)
		if want := !row.From.Terminal() && row.From != Stopping; (err == nil) != want {
			t.Errorf("%s to stopping: %v, want it legal: %t", row.From, err, want)
		}
	}
}

func TestState_Placed(t *testing.T) {
	for _, s := range []State{Queued, Reserved, Succeeded, Failed, Cancelled} {
		if s.Placed() {
			t.Errorf("Placed() = true for state %s, want false", s)
		}
	}
	// A gang that leaves the placed states is queued or has ended.
	for _, row := range Transitions() {
		for _, to := range row.To {
			if row.From.Placed() && !to.Placed() && to != Queued && !to.Terminal() {
				t.Errorf("the transition from %s to %s leaves the placed states without queuing or ending the gang", row.From, to)
			}
		}
	}
}

func canReach[S ~string](table Table[S], from, to S) bool {
	seen := []S{from}
	for i := 0; i < len(seen); i++ {
		for _, row := range table {
			if row.From != seen[i] {
				continue
			}
			for _, next := range row.To {
				if !slices.Contains(seen, next) {
					seen = append(seen, next)
				}
			}
		}
	}
	return slices.Contains(seen, to)
}

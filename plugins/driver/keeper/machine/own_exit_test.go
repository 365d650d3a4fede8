package machine

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/process"
)

var (
	stopEvents = map[string]Event{
		"a cancel":             orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1}),
		"a yield":              yield,
		"a yield with a limit": orderOf(5, &linkpb.Yield{Gang: "sea-1", Attempt: 1, WithinMillis: 1000}),
		"a refusal":            orderOf(5, &linkpb.Refused{}),
		"a stop by Nomad":      Stopped{ByNomad: true},
	}
	exitsA = Exited{Attempt: sea1}
	exitsB = Exited{Attempt: sea1, Local: 1}
)

func runningProgram(t *testing.T) *Machine {
	m := newTestMachine(taskconfig.ProtocolNone)
	applyEvents(t, m, []Event{admit, Prepared{}, runOrder, dispatchedOK})
	return m
}

// A stop that arrives after the ranks have exited must give the same result as the same run without the stop.
func TestOwnExit_AStopAfterItChangesNothing(t *testing.T) {
	for ending, events := range map[string][]Event{
		"success": {exitsA, exitsB, Stored{Attempt: sea1, Uploading: true}},
		"failure": {exitsA, Exited{Attempt: sea1, Local: 1, Exit: process.Exit{Code: 7}}},
		"crash":   {Exited{Attempt: sea1, Exit: exitBySIGKILL}},
	} {
		want := applyEvents(t, runningProgram(t), events)
		for name, stop := range stopEvents {
			for at := range events {
				m := runningProgram(t)
				raced := append(events[:at:at], Stopping{Cause: stop, Exited: []int{0, 1}})
				got := applyEvents(t, m, append(raced, events[at:]...))
				if !IsStop(stop) || !strings.HasPrefix(got, want) {
					t.Errorf("%s after %d events of a %s: got %q, want %q first", name, at, ending, got, want)
				}
				if _, byNomad := stop.(Stopped); byNomad && m.State() != linkpb.LaneState_LANE_STATE_CLOSING {
					t.Errorf("%s after %d events of a %s was dropped", name, at, ending)
				}
			}
		}
	}
}

func TestOwnExit_AStopOfARunningRankIsImmediate(t *testing.T) {
	for name, stop := range stopEvents {
		want := applyEvents(t, runningProgram(t), []Event{exitsA, stop})
		if got := applyEvents(t, runningProgram(t), []Event{exitsA, Stopping{Cause: stop, Exited: []int{0}}}); got != want || got == "" {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestOwnExit_PostponedStopHasATimeout(t *testing.T) {
	for hang, before := range map[string][]Event{"an exit is never reported": {exitsA}, "a child never dies": {exitsA, exitsB}} {
		for name, stop := range stopEvents {
			m := runningProgram(t)
			applyEvents(t, m, before)
			stopping := Stopping{Cause: stop, Exited: []int{0, 1}}
			got := applyEvents(t, m, []Event{stopping, 30 * time.Second, stopping, 30 * time.Second})
			if !strings.Contains(got, "end/") && !strings.Contains(got, "sweep") {
				t.Errorf("%s, and %s: got %q after a minute", name, hang, got)
			}
		}
	}
}

func TestOwnExit_AWorkerThatWaitsForMemberZeroIsStopped(t *testing.T) {
	m := newTestMachine(taskconfig.ProtocolNone)
	run := runOf("sea-1", 1)
	run.RshTicket = []byte("ticket")
	applyEvents(t, m, []Event{admit, Prepared{}, orderOf(5, run), dispatchedOK, exitsA})
	if got := applyEvents(t, m, []Event{Stopping{Cause: yield, Exited: []int{0, 1}}, exitsB}); got != "sweep" {
		t.Errorf("got %q", got)
	}
}

func TestMachine_RunsNoProgramForALeaderThatIgnoresUploads(t *testing.T) {
	for protocol, want := range map[string]string{taskconfig.ProtocolNone: "end/0s", "": "dispatch"} {
		m := newTestMachine(protocol)
		applyEvents(t, m, []Event{orderOf(5, &linkpb.Leader{Self: true, Protocol: 5}), admit, Prepared{}, readyA, readyB})
		if got := applyEvents(t, m, []Event{runOrder}); got != want {
			t.Errorf("protocol %q: got %q, want %q", protocol, got, want)
		}
	}
}

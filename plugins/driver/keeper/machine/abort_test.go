package machine

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

func TestAbort_WaitsForALongStep(t *testing.T) {
	lease := orderOf(5, &linkpb.Lease{LeaseMillis: 3_600_000})
	for name, c := range map[string]struct {
		millis float64
		events []Event
		want   string
	}{
		"preempted":   {26_000, []Event{yield, stoppedA, 26 * time.Second, stoppedB}, "dismiss Ended/YIELDED/false"},
		"lost a peer": {26_000, []Event{lostPeer(0), time.Second, 26 * time.Second, stoppedB}, "Error/peer_lost dismiss Ended/YIELDED/false"},
		"short steps": {100, []Event{yield, 3 * time.Second}, "dismiss end/0s"},
		"huge steps":  {1e300, []Event{yield, maxStepWait + abortTimeout}, "dismiss end/0s"},
	} {
		m := newTestMachine("")
		applyEvents(t, m, []Event{admit, lease, readyA, readyB, runOrder, dispatchedOK, RankMessage{0, runner.Step{Attempt: sea1, I: 1, N: 9, Millis: c.millis}}})
		if got := applyEvents(t, m, c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAbort_WaitsForADeclaredStartup(t *testing.T) {
	lease := orderOf(5, &linkpb.Lease{LeaseMillis: 3_600_000})
	step := func(local int) Event { return RankMessage{local, runner.Step{Attempt: sea1, I: 1, N: 9, Millis: 100}} }
	for name, c := range map[string]struct {
		startup float64
		events  []Event
		want    string
	}{
		"connecting":    {15_000, []Event{yield, 16 * time.Second, stoppedA, stoppedB}, "dismiss Ended/YIELDED/false"},
		"stuck":         {15_000, []Event{yield, 17 * time.Second}, "dismiss end/0s"},
		"not declared":  {0, []Event{yield, 2 * time.Second}, "dismiss end/0s"},
		"after a step":  {15_000, []Event{step(0), step(1), yield, 3 * time.Second}, "Step/2 Step/3 dismiss end/0s"},
		"above the cap": {1e300, []Event{yield, maxStepWait + abortTimeout}, "dismiss end/0s"},
	} {
		m := newTestMachine("")
		applyEvents(t, m, []Event{admit, lease, RankMessage{0, runner.Ready{ModelDigest: "d", StartupMillis: c.startup}}, readyB, runOrder, dispatchedOK})
		if got := applyEvents(t, m, c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

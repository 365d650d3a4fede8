package machine

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

func TestMachine_RunnerCannotClaimUnusableWeights(t *testing.T) {
	claim := RankMessage{0, runner.Failure{Attempt: sea1, Error: runner.Error{Class: weights.ErrorClass}}}
	if got := applyEvents(t, newTestMachine(""), []Event{admit, readyA, readyB, runOrder, dispatchedOK, claim}); strings.Contains(got, "Error/weights_unusable") {
		t.Errorf("got %s, want no weights_unusable error", got)
	}
}

func TestMachine_UnusablePinClosesTheLane(t *testing.T) {
	discard := PinDiscarded{ErrPinUnusable}
	for before, events := range map[string][]Event{
		"prepare":                         {admit, Prepared{}, discard},
		"prepare Ready":                   {admit, readyA, readyB, discard, discard},
		"prepare Ready dispatch":          {admit, readyA, readyB, runOrder, Dispatched{Attempt: sea1, Err: ErrPinUnusable}},
		"prepare Ready dispatch Accepted": {admit, readyA, readyB, runOrder, dispatchedOK, resultA, discard, resultB},
	} {
		if got, want := applyEvents(t, newTestMachine(""), events), before+" Error/weights_unusable end/0s"; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestOverrides_NeedADedicatedLane(t *testing.T) {
	custom := &linkpb.Run{Gang: "a", Overrides: []byte("{}")}
	plain := &linkpb.Run{Gang: "b"}
	for _, c := range []struct {
		openedFor, run *linkpb.Run
		fit            bool
	}{
		{custom, custom, true}, {nil, plain, true}, {custom, plain, false}, {plain, custom, false},
		{custom, &linkpb.Run{Gang: "b", Overrides: custom.Overrides}, false},
	} {
		if overridesFit(c.openedFor, c.run) != c.fit {
			t.Errorf("opened for %v, run %v: want %v", c.openedFor, c.run, c.fit)
		}
	}
}

func TestMachine_OnlyTheKeeperReportsGPUsNotFree(t *testing.T) {
	const class = "Error/" + gang.ClassGPUsNotFree
	for name, c := range map[string]struct {
		events []Event
		want   bool
	}{
		"a new lane":       {[]Event{admit, Prepared{Err: ErrGPUsNotFree}}, true},
		"a reused lane":    {[]Event{admit, readyA, readyB, runOrder, Dispatched{Attempt: sea1, Err: ErrGPUsNotFree}}, true},
		"a runner's claim": {[]Event{admit, readyA, readyB, runOrder, dispatchedOK, RankMessage{0, runner.Failure{Attempt: sea1, Error: runner.Error{Class: gang.ClassGPUsNotFree}}}}, false},
	} {
		if got := applyEvents(t, newTestMachine(""), c.events); strings.Contains(got, class) != c.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

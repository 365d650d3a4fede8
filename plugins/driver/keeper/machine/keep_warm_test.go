package machine

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/dirtar"
)

const cancelLimit = 700 * time.Millisecond

var (
	promptYield = orderOf(5, &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "cancelled", WithinMillis: uint32(cancelLimit.Milliseconds())})
	runNext     = orderOf(5, runOf("sea-2", 1))
	badInput    = Dispatched{Attempt: sea1, Err: ErrInput}
)

func rankFailure(local int, class string) Event {
	return RankMessage{local, runner.Failure{Attempt: sea1, Error: runner.Error{Class: class}}}
}

// dispatchingMachine returns a machine that has received the order to run, and is dispatching it.
func dispatchingMachine(t *testing.T, protocol string, order *linkpb.Run) *Machine {
	m := newTestMachine(protocol)
	applyEvents(t, m, []Event{admit, Prepared{}, readyA, readyB, orderOf(5, order)})
	return m
}

func TestRefusal_KeepsTheLane(t *testing.T) {
	const (
		refused = "Accepted Error/bad_params dismiss "
		kept    = "Ended/YIELDED/false dispatch"
	)
	badA := rankFailure(0, "bad_params")
	badB := rankFailure(1, "bad_params")
	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"all ranks refuse":                          {[]Event{dispatchedOK, badA, badB, runNext}, refused + kept},
		"ranks refuse before the dispatch ends":     {[]Event{badA, badB, dispatchedOK, runNext}, refused + kept},
		"one rank refuses":                          {[]Event{dispatchedOK, badA, time.Second, stoppedB, runNext}, refused + kept},
		"one rank refuses before the dispatch ends": {[]Event{badA, dispatchedOK, stoppedB, runNext}, refused + kept},
		"the peer reports peer_lost first":          {[]Event{dispatchedOK, lostPeer(1), badA, runNext}, refused + kept},
		"the peer has already finished":             {[]Event{dispatchedOK, resultB, badA, runNext}, refused + kept},
		"bad input":                                 {[]Event{badInput, runNext}, "Error/bad_input " + kept},
		"bad input, cancelled":                      {[]Event{promptYield, badInput, runNext}, "Error/bad_input " + kept},
		"bad output": {[]Event{dispatchedOK, resultA, resultB, Stored{Attempt: sea1, Err: dirtar.ErrInvalid}, runNext},
			"Accepted store Error/bad_output dismiss " + kept},

		"the peer hangs":         {[]Event{dispatchedOK, badA, abortTimeout}, refused + "end/0s"},
		"the peer fails":         {[]Event{dispatchedOK, badA, rankFailure(1, "out_of_memory")}, refused + "Ended/YIELDED/false end/0s"},
		"bad input, a rank died": {[]Event{Exited{Local: 1, Exit: exitBySIGKILL}, badInput}, "Error/bad_input RankExit end/0s"},
	} {
		if got := applyEvents(t, dispatchingMachine(t, "", runOf("sea-1", 1)), c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRetire_ClosesTheLaneAfterTheRun(t *testing.T) {
	retires := func(class string) Event {
		return RankMessage{0, runner.Failure{Attempt: sea1, Error: runner.Error{Class: class}, Retire: true}}
	}
	for want, events := range map[string][]Event{
		"Accepted store Result Ended/SUCCEEDED/false end/0s":           {dispatchedOK, RankMessage{0, runner.Result{Attempt: sea1, Retire: true}}, resultB, resultStored},
		"Accepted dismiss Ended/YIELDED/false end/0s":                  {dispatchedOK, promptYield, retires(runner.ClassCancelled), stoppedB},
		"Accepted Error/bad_params dismiss Ended/YIELDED/false end/0s": {dispatchedOK, retires("bad_params"), stoppedB},
	} {
		if got := applyEvents(t, dispatchingMachine(t, "", runOf("sea-1", 1)), events); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRefusal_OnlyErrorsAboutTheRequest(t *testing.T) {
	for e, want := range map[runner.Error]bool{
		{Class: "bad_params"}:                  true,
		{Class: "bad_prompt"}:                  true,
		{Class: runner.ClassBadCheckpoint}:     true,
		{Class: "bad_params", Retryable: true}: false,
		{Class: runner.ClassBadModel}:          false,
		{Class: runner.ClassInternal}:          false,
		{Class: runner.ClassCorrupt}:           false,
		{Class: "out_of_memory"}:               false,
		{Class: "unheard_of"}:                  false,
	} {
		m := dispatchingMachine(t, "", runOf("sea-1", 1))
		m.Apply(t0, dispatchedOK)
		reported := m.Apply(t0, RankMessage{0, runner.Failure{Attempt: sea1, Error: e}})[0].(Report).GetError()
		if kept := m.closer.details == nil; kept != want || reported.GetRefusal() != want {
			t.Errorf("%+v: lane kept open = %t, reported error = %v", e, kept, reported)
		}
	}
}

func TestRefusal_ClosesLanesWithoutReuse(t *testing.T) {
	singleUse := runOf("sea-1", 1)
	singleUse.SingleUse = true
	for _, m := range []*Machine{dispatchingMachine(t, "", singleUse), dispatchingMachine(t, taskconfig.ProtocolNone, runOf("sea-1", 1))} {
		if got := applyEvents(t, m, []Event{badInput}); got != "Error/bad_input end/0s" {
			t.Errorf("got %q", got)
		}
	}
}

func TestRefusal_IsReplayedBeforeTheEnd(t *testing.T) {
	m := dispatchingMachine(t, "", runOf("sea-1", 1))
	applyEvents(t, m, []Event{dispatchedOK, rankFailure(0, "bad_params"), stoppedB})
	var got []string
	for _, r := range m.Replay() {
		got = append(got, describe(Report{r}))
	}
	if !slices.Equal(got, []string{"Ready", "Accepted", "Error/bad_params", "Ended/YIELDED/false"}) {
		t.Errorf("replay = %v, want the error before Ended", got)
	}
}

func TestPromptYield_KeepsTheLaneOrKills(t *testing.T) {
	const (
		kept   = "Ended/YIELDED/false dispatch"
		killed = "end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/0"
	)
	longStep := RankMessage{0, runner.Step{Attempt: sea1, I: 1, N: 9, Millis: 26_000}}
	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"ranks stop in time":                   {[]Event{dispatchedOK, promptYield, cancelLimit - 1, stoppedA, stoppedB, runNext}, "Accepted dismiss " + kept},
		"ranks stop too late":                  {[]Event{dispatchedOK, longStep, promptYield, stoppedA, cancelLimit, ProcessesGone{}}, "Accepted Step/2 dismiss " + killed},
		"limit shortens an earlier yield":      {[]Event{dispatchedOK, longStep, yield, time.Second, promptYield, cancelLimit, ProcessesGone{}}, "Accepted Step/2 dismiss " + killed},
		"after a refusal":                      {[]Event{dispatchedOK, rankFailure(0, "bad_params"), promptYield, cancelLimit, ProcessesGone{}}, "Accepted Error/bad_params dismiss " + killed},
		"later yields do not extend the limit": {[]Event{dispatchedOK, promptYield, cancelLimit / 2, promptYield, yield, cancelLimit / 2, ProcessesGone{}}, "Accepted dismiss " + killed},
		"yield during the dispatch":            {[]Event{promptYield, dispatchedOK, stoppedA, stoppedB, runNext}, "Accepted dismiss " + kept},
		"dispatch hangs":                       {[]Event{promptYield, cancelLimit, ProcessesGone{}}, killed},
		"late results":                         {[]Event{dispatchedOK, promptYield, resultA, resultB, runNext}, "Accepted dismiss " + kept},
		"result withheld":                      {[]Event{dispatchedOK, resultA, resultB, promptYield, resultStored, runNext}, "Accepted store give-up-all dismiss " + kept},
		"upload aborted": {[]Event{dispatchedOK, resultA, resultB, promptYield, Stored{Attempt: sea1, Err: context.Canceled}, runNext},
			"Accepted store give-up-all dismiss " + kept},
		"upload hangs": {[]Event{dispatchedOK, resultA, resultB, promptYield, cancelLimit, abortTimeout, ProcessesGone{}},
			"Accepted store give-up-all dismiss give-up-all " + killed},
		"result upload has not started": {[]Event{dispatchedOK, shardWritten(0, 7), resultA, resultB, promptYield, shardUploaded(0, 7), runNext},
			"Accepted upload/0 give-up dismiss give-up " + kept},
	} {
		if got := applyEvents(t, dispatchingMachine(t, "", runOf("sea-1", 1)), c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestPromptYield_CancelsWithoutProtocol(t *testing.T) {
	m := dispatchingMachine(t, taskconfig.ProtocolNone, runOf("sea-1", 1))
	if got := applyEvents(t, m, []Event{dispatchedOK, promptYield}); got != "Accepted end/5s" {
		t.Errorf("got %q", got)
	}
}

func TestStopTimeout_DoesNotShortenAPreemption(t *testing.T) {
	m := dispatchingMachine(t, "", runOf("sea-1", 1))
	m.settings.stopTimeout = 100 * time.Millisecond
	applyEvents(t, m, []Event{dispatchedOK})
	if got := applyEvents(t, m, []Event{yield, time.Second, stoppedA, stoppedB, runNext}); got != "dismiss Ended/YIELDED/false dispatch" {
		t.Errorf("got %q", got)
	}
}

func TestStopTimeout_ExtendsEveryYield(t *testing.T) {
	const (
		limit  = 10 * time.Second
		kept   = "Ended/YIELDED/false dispatch"
		killed = "end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/"
	)
	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"cancel in time":                            {[]Event{promptYield, limit - 1, stoppedA, stoppedB, runNext}, kept},
		"preemption in time":                        {[]Event{yield, limit - 1, stoppedA, stoppedB, runNext}, kept},
		"a run is refused while ranks are stopping": {[]Event{promptYield, stoppedA, limit - 1, runNext}, "Refused"},
		"late cancel":                               {[]Event{promptYield, limit, ProcessesGone{}}, killed + "0"},
		"later yields do not extend the limit":      {[]Event{yield, limit / 2, promptYield, yield, limit / 2, ProcessesGone{}}, killed + "1"},
	} {
		m := dispatchingMachine(t, "", runOf("sea-1", 1))
		m.settings.stopTimeout = limit
		applyEvents(t, m, []Event{dispatchedOK})
		if got := applyEvents(t, m, c.events); got != "dismiss "+c.want || m.Hello().GetStopTimeoutMillis() != 10_000 {
			t.Errorf("%s: got %q, want %q; hello %v", name, got, c.want, m.Hello())
		}
	}
}

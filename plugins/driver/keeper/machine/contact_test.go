package machine

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
)

var (
	leaderRenews   = orderOf(5, &linkpb.Lease{LeaseMillis: 15000})
	followerRenews = orderOf(0, &linkpb.Lease{LeaseMillis: 15000})
	newStream      = orderOf(5, &linkpb.Leader{Self: true})
)

// runningMachine returns a machine whose run started at t0, with a lost_after of two minutes.
func runningMachine(t *testing.T, writesVolume bool, maxRun time.Duration) *Machine {
	m := newTestMachine("")
	run := runOf("sea-1", 1)
	m.status.writesVolume = writesVolume
	run.LostAfterMillis = 120_000
	run.MaxRunMillis = uint64(maxRun.Milliseconds())
	applyEvents(t, m, []Event{admit, Prepared{}, readyA, readyB, orderOf(5, run), dispatchedOK})
	return m
}

func admitWithMaxRun(d time.Duration) Event {
	return orderOf(5, &linkpb.Admitted{LeaseMillis: 15000, MaxRunMillis: new(uint64(d.Milliseconds()))})
}

func TestMachine_WithoutGangd(t *testing.T) {
	const paused = "Pause Paused"
	for name, c := range map[string]struct {
		volume bool
		maxRun time.Duration
		events []Event
		want   string
	}{
		"ranks keep running":                           {events: []Event{24 * time.Hour, resultA, resultB}, want: "store"},
		"a save's hold is released":                    {events: []Event{saveAt(7, true), 15 * time.Second}, want: "ask/7/true ask/7/false"},
		"before max_run":                               {maxRun: time.Hour, events: []Event{59 * time.Minute}},
		"at max_run":                                   {maxRun: time.Hour, events: []Event{time.Hour}, want: "end/0s"},
		"max_run is extended":                          {maxRun: time.Hour, events: []Event{admitWithMaxRun(3 * time.Hour), 2 * time.Hour}},
		"max_run is shortened":                         {maxRun: time.Hour, events: []Event{admitWithMaxRun(time.Minute), time.Minute}, want: "end/0s"},
		"an admission without max_run keeps the limit": {maxRun: time.Hour, events: []Event{admit, time.Hour}, want: "end/0s"},
		"a reachable leader enforces max_run instead":  {maxRun: time.Hour, events: []Event{59 * time.Minute, 55 * time.Second, leaderRenews, 10 * time.Second}},
		"max_run does not apply to a finished run":     {maxRun: time.Hour, events: []Event{resultA, resultB, 2 * time.Hour}, want: "store"},
		"volume writer runs until lost_after":          {volume: true, events: []Event{119 * time.Second, leaderRenews, 119 * time.Second}},
		"volume writer pauses at lost_after":           {volume: true, events: []Event{2 * time.Minute}, want: paused},
		"volume writer reaches only a follower":        {volume: true, events: []Event{time.Minute, followerRenews, time.Minute}, want: paused},
		"volume writer reaches only a deposed leader":  {volume: true, events: []Event{time.Minute, newStream, leaderRenews, time.Minute}, want: paused},
		"volume writer has finished its run":           {volume: true, events: []Event{resultA, resultB, time.Hour}, want: "store"},
	} {
		if got := applyEvents(t, runningMachine(t, c.volume, c.maxRun), c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMachine_WritesOnlyInContactWithTheLeader(t *testing.T) {
	for name, c := range map[string]struct {
		events   []Event
		writable bool
	}{
		"no contact":               {nil, false},
		"lease from the leader":    {[]Event{leaderRenews}, true},
		"lease from a follower":    {[]Event{followerRenews}, false},
		"an order without a lease": {[]Event{saveAt(7, false)}, false},
		"before admission":         {[]Event{newStream, leaderRenews}, false},
		"after admission":          {[]Event{newStream, admit}, true},
		"after a refusal":          {[]Event{leaderRenews, orderOf(5, &linkpb.Refused{})}, false},
	} {
		m := runningMachine(t, false, 0)
		applyEvents(t, m, append([]Event{contact.WriteWindow}, c.events...))
		if got := t0.Add(contact.WriteWindow).Before(m.WritableUntil()); got != c.writable {
			t.Errorf("%s: writable is %v", name, got)
		}
	}
}

func TestMachine_IgnoresTheTermOfAnAgentThatDidNotAdmitIt(t *testing.T) {
	m := runningMachine(t, false, 0)
	if got := applyEvents(t, m, []Event{orderOf(900, &linkpb.Leader{Self: true}), saveAt(7, false)}); got != "ask/7/false" {
		t.Errorf("got %q, want the real leader's order obeyed", got)
	}
}

func TestMachine_KeepsAResultForTheLeader(t *testing.T) {
	m := runningMachine(t, false, 0)
	applyEvents(t, m, []Event{resultA, resultB, Exited{Local: 0}})
	if !slices.ContainsFunc(m.Replay(), func(r *linkpb.KeeperReport) bool { return r.GetStoreWait().GetResult() }) {
		t.Errorf("the replay does not report that the ranks have finished: %v", m.Replay())
	}
	applyEvents(t, m, []Event{resultStored, ProcessesGone{}})
	if !m.HoldsResult() {
		t.Error("the keeper would exit with an unreported result")
	}
	applyEvents(t, m, []Event{Stopped{ByNomad: true}})
	if m.HoldsResult() {
		t.Error("the keeper would outlive its task")
	}
}

func TestMachine_AShortLostAfterOutlastsAFailover(t *testing.T) {
	m := runningMachine(t, true, 0)
	m.status.run.order.LostAfterMillis = 3000
	if got := m.Deadline().Sub(t0); got != 15*time.Second {
		t.Errorf("the deadline without a leader is %s, want 15s", got)
	}
}

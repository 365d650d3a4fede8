package machine

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

var (
	resumeOrder = orderOf(5, &linkpb.Admitted{LeaseMillis: 15000, Resume: true})
)

func TestMachine_PausedWriter(t *testing.T) {
	const paused, expired = "Pause Paused", " end/0s Ended/LEASE_EXPIRED/true Closed/nomad=false/failed=false finish/1"
	exclusive := LockHeld{t0.Add(2 * time.Minute), "/nfs/a", true}
	shared := LockHeld{t0.Add(2 * time.Minute), "/nfs/b", false}
	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"waits past max_run":                    {[]Event{48 * time.Hour}, ""},
		"needs more than an admission":          {[]Event{newStream, admit, leaderRenews}, ""},
		"resumes, and can pause again":          {[]Event{newStream, resumeOrder, 119 * time.Second, time.Second}, " Resume " + paused},
		"ignores a stale leader":                {[]Event{orderOf(6, &linkpb.Admitted{}), resumeOrder}, " Refused"},
		"stores a late result after the resume": {[]Event{resultA, resultB, resumeOrder}, " Resume store"},
		"saves after the resume":                {[]Event{saveAt(7, false), resumeOrder}, " Resume ask/7/false"},
		"is killed by a yield":                  {[]Event{yield, resumeOrder}, " end/0s"},
		"gets no grace period":                  {[]Event{Stopped{ByNomad: true, Signal: syscall.SIGTERM, Grace: time.Minute}, resumeOrder}, " end/0s"},
		"ends with an exclusive lock":           {[]Event{exclusive, time.Duration(0), ProcessesGone{}}, expired},
		"keeps a shared lock for a time":        {[]Event{shared, 9 * time.Minute, resumeOrder}, " Resume"},
		"ends with a shared lock later":         {[]Event{shared, 10 * time.Minute, ProcessesGone{}}, expired},
		"ignores an earlier pause's lock":       {[]Event{resumeOrder, 2 * time.Minute, exclusive, time.Hour}, " Resume " + paused},
		"ends if it cannot be frozen":           {[]Event{PauseFailed{errors.New("no")}, ProcessesGone{}}, expired},
	} {
		events := append([]Event{admit, 2 * time.Minute}, c.events...)
		if got := applyEvents(t, runningMachine(t, true, time.Hour), events); got != paused+c.want {
			t.Errorf("%s: got %q, want %q", name, got, paused+c.want)
		}
	}
}

func TestMachine_ReplaysAPauseUntilItEnds(t *testing.T) {
	m := runningMachine(t, true, 0)
	replayed := func() bool {
		return slices.ContainsFunc(m.Replay(), func(r *linkpb.KeeperReport) bool { return r.GetPaused() != nil })
	}
	applyEvents(t, m, []Event{admit, 2 * time.Minute})
	if !replayed() {
		t.Error("the replay lacks the pause, so a new leader would not resume the lane")
	}
	applyEvents(t, m, []Event{resumeOrder})
	if replayed() {
		t.Error("the replay still has the pause, so a new leader would deduct the pause again")
	}
	applyEvents(t, m, []Event{2 * time.Minute, PauseFailed{errors.New("no")}, ProcessesGone{}})
	if !replayed() {
		t.Error("the replay lacks the pause, so a new leader would count the last pause as run time")
	}
}

func TestMachine_PausesAGangThatWritesToItsOwnMounts(t *testing.T) {
	m := newTestMachine("")
	run := runOf("sea-1", 1)
	run.WritesVolume = true
	run.Submission = "key"
	applyEvents(t, m, []Event{admit, Prepared{}, readyA, readyB, orderOf(5, run), dispatchedOK})
	if got, hello := applyEvents(t, m, []Event{15 * time.Second}), m.Hello(); got != "Pause Paused" || !hello.WritesVolume || hello.Submission != "key" {
		t.Errorf("got %q with hello %v, want a pause and a hello with WritesVolume", got, hello)
	}
}

package machine

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestMachine_EndWithMemberZero(t *testing.T) {
	const succeeded, failed = "store Result Ended/SUCCEEDED/true", "Error/exit end/0s"
	complete := orderOf(5, &linkpb.RunRef{Gang: "sea-1", Attempt: 1})
	fails := Exited{Attempt: sea1, Exit: process.Exit{Code: 1}}
	killed := Exited{Attempt: sea1, Local: 1, Exit: exitBySIGKILL}
	for name, c := range map[string]struct {
		member uint32
		events []Event
		want   string
	}{
		"member 0 succeeds":   {0, []Event{Exited{Attempt: sea1}, Exited{Attempt: sea1, Local: 1}, resultStored}, "RanksDone " + succeeded},
		"member 0 fails":      {0, []Event{fails}, failed},
		"a worker is stopped": {1, []Event{complete, fails, complete, resultStored, killed, complete}, succeeded},
		"a worker fails just before member 0 completes": {1, []Event{fails, killed, 29 * time.Second, leaderRenews, complete, time.Hour, leaderRenews, resultStored}, succeeded},
		"a worker fails in mid-run":                     {1, []Event{fails, 30 * time.Second, leaderRenews, complete}, failed},
		"a worker is killed in mid-run":                 {1, []Event{killed, 30 * time.Second, leaderRenews}, "RankExit end/0s"},
		"a worker is OOM-killed":                        {1, []Event{Exited{Attempt: sea1, Exit: exitBySIGKILL, OutOfMemory: true}}, "RankExit end/0s"},
		"a worker fails without a leader":               {1, []Event{fails, time.Hour, followerRenews, newStream, admit, leaderRenews, complete, resultStored}, succeeded},
		"a failed worker saves nothing":                 {1, []Event{fails, saveAt(1, false)}, ""},
		"a stale order":                                 {1, []Event{orderOf(5, &linkpb.RunRef{Gang: "sea-1", Attempt: 2})}, ""},
	} {
		m := newTestMachine(taskconfig.ProtocolNone)
		run := runOf("sea-1", 1)
		run.Member = c.member
		run.FirstRank = 2 * c.member
		run.MemberZeroWaitMillis = 30_000
		applyEvents(t, m, []Event{admit, Prepared{}, orderOf(5, run), dispatchedOK})
		if got := applyEvents(t, m, c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

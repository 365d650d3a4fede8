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
	killed := Exited{Attempt: sea1, Local: 1, Exit: killed9}
	for name, c := range map[string]struct {
		member uint32
		events []Event
		want   string
	}{
		"the head succeeds":            {0, []Event{Exited{Attempt: sea1}, Exited{Attempt: sea1, Local: 1}, durable}, "RanksDone " + succeeded},
		"the head fails":               {0, []Event{fails}, failed},
		"a worker is stopped":          {1, []Event{complete, fails, complete, durable, killed, complete}, succeeded},
		"it fails just before":         {1, []Event{fails, killed, 29 * time.Second, leaderRenews, complete, time.Hour, leaderRenews, durable}, succeeded},
		"it fails in mid-run":          {1, []Event{fails, 30 * time.Second, leaderRenews, complete}, failed},
		"it is killed in mid-run":      {1, []Event{killed, 30 * time.Second, leaderRenews}, "RankExit end/0s"},
		"it is OOM-killed":             {1, []Event{Exited{Attempt: sea1, Exit: killed9, OutOfMemory: true}}, "RankExit end/0s"},
		"it fails without a leader":    {1, []Event{fails, time.Hour, followerRenews, newStream, admit, leaderRenews, complete, durable}, succeeded},
		"it saves nothing once failed": {1, []Event{fails, saveAt(1, false)}, ""},
		"a stale order":                {1, []Event{orderOf(5, &linkpb.RunRef{Gang: "sea-1", Attempt: 2})}, ""},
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

package view

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestChangeText_PointsToTheCauseOfUnavailableGPUs(t *testing.T) {
	g := client.Gang{State: client.Queued, Code: client.WaitCapacity, Reason: "needs 1 GPU" + scheduler.AwaitsRecovery}
	if text := ChangeText(g); !strings.Contains(text, "gangd nodes NAME") {
		t.Error(text)
	}
}

func TestPrintIDs_WarnsOnlyIfNoNodeMatches(t *testing.T) {
	for code, want := range map[client.WaitCode]bool{client.WaitConstraint: true, client.WaitCapacity: false} {
		var out, errOut strings.Builder
		accepted := client.Gangs{Gangs: []client.Gang{{ID: "sea", Code: code, Reason: "the reason"}}}
		PrintIDs(&terminal.Terminal{Out: &out, Err: &errOut}, accepted, false)
		if out.String() != "sea\n" || strings.Contains(errOut.String(), "the reason") != want {
			t.Errorf("%s: got %q and %q", code, &out, &errOut)
		}
	}
}

// A task that never started has no log, so only Nomad has the reason.
func TestLogsCommand_PointsToNomadIfTheTaskNeverStarted(t *testing.T) {
	g := client.Gang{State: client.Failed, Attempt: 1, Attempts: []client.Attempt{{N: 1, Why: "it did not start", Members: []client.AttemptMember{{Allocation: "4b0d571c-1"}}}}}
	if got, want := LogsCommand(g), "nomad alloc status 4b0d571c"; got != want {
		t.Errorf("LogsCommand = %q, want %q", got, want)
	}
	g.Times.Admitted = 1
	if got, want := LogsCommand(g), "gangd logs "+g.ID; got != want {
		t.Errorf("LogsCommand = %q, want %q", got, want)
	}
}

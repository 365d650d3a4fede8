package view

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestBlockerDetails_ShowsTheProtection(t *testing.T) {
	term := &terminal.Terminal{Now: func() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }}
	got := blockerDetails(term, client.Blocker{Protection: "min_run", ForMillis: 600_000, EndsInMillis: 48 * time.Hour.Milliseconds()})
	for _, want := range []string{"another tenant's", "min_run", "at 00:10:00 UTC", "at 2026-01-03 00:00:00 UTC"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func TestSummary_SuspectGangIsNotPending(t *testing.T) {
	g := client.Gang{ID: "sea-1", State: client.Running, Code: client.WaitNodeSuspect, Reason: "member 0 on n1 is suspect"}
	if got, want := summary(new(terminal.Terminal), client.Explanation{Gang: g}), "sea-1 is running: member 0 on n1 is suspect"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The summary says "cancelled" once, and includes the reason if there is one.
func TestSummary_CancelledGang(t *testing.T) {
	for why, want := range map[string]string{"": "sea was cancelled", "cancelled": "sea was cancelled", "cancelled while it waited": "sea was cancelled while it waited"} {
		o := client.Explanation{Gang: client.Gang{ID: "sea", State: client.Cancelled, Why: why}}
		if got := summary(new(terminal.Terminal), o); got != want {
			t.Errorf("reason %q: got the summary %s", why, got)
		}
	}
}

package command

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

func TestExplain_SaysWhatProtectsTheBlocker(t *testing.T) {
	term := &terminal{now: func() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }}
	got := term.blockerDetails(client.Blocker{Protection: "min_run", ForMillis: 600_000, EndsInMillis: 48 * time.Hour.Milliseconds()})
	for _, want := range []string{"another tenant's", "min_run", "at 00:10:00 UTC", "at 2026-01-03 00:00:00 UTC"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

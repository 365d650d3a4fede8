package rankhealth

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestSilence_AppliesTheConfiguredTimeouts(t *testing.T) {
	short := gang.HangTimeouts{Start: 20 * time.Second, Step: 5 * time.Second, Finish: 40 * time.Second}
	for _, c := range []struct {
		timeouts gang.HangTimeouts
		steps    int // the number of completed steps, out of 10
		want     time.Duration
		setting  string
	}{
		{gang.HangTimeouts{}, 5, 10 * time.Minute, "step_timeout"},
		{short, 1, short.Start, "start_timeout"},
		{short, 5, short.Step, "step_timeout"},
		{short, 10, short.Finish, "finish_timeout"},
		{gang.HangTimeouts{Step: 40 * time.Minute}, 1, 40 * time.Minute, "start_timeout"},
	} {
		w := New(1, t0)
		w.Timeouts = c.timeouts
		for i := range c.steps {
			w.RecordSteps(t0, 0, 10, Step{I: i + 1})
		}
		if after, f := waitForFinding(w, t0, Free); after != c.want+time.Second || !strings.Contains(f.Why, c.setting) {
			t.Errorf("case %+v: the hang was found after %s with reason %q, want the case's timeout and setting", c, after, f.Why)
		}
	}
}

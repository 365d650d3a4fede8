package follow

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestFollower_OffersOnlyARetainedCheckpoint(t *testing.T) {
	saved := []client.SavedCheckpoint{{}}
	for name, c := range map[string]struct {
		checkpoints []client.SavedCheckpoint
		until       int64
		want        bool
	}{
		"retained":    {saved, 3000, true},
		"expired":     {saved, 1000, false},
		"never saved": {nil, 3000, false},
	} {
		var out strings.Builder
		f := Follower{t: &terminal.Terminal{Out: &out, Now: func() time.Time { return time.UnixMilli(2000) }}}
		f.PrintOutcome(client.Gang{ID: "train-3o0im9bc", State: client.Failed, Checkpoints: c.checkpoints, RetainedUntil: c.until})
		if got := strings.Contains(out.String(), "gangd rerun -resume train-3o0im9bc"); got != c.want {
			t.Errorf("%s: offered = %t in:\n%s", name, got, &out)
		}
	}
}

func followOne(out *strings.Builder) *Follower {
	t := &terminal.Terminal{Out: out, Now: func() time.Time { return commandtest.Now }}
	return New(t, nil, []client.Gang{{ID: "sea"}}, false)
}

func TestFollower_PrintsAReasonThatChangesInMoreThanItsNumbers(t *testing.T) {
	var out strings.Builder
	f := followOne(&out)
	for _, c := range []struct {
		state   client.State
		reason  string
		printed bool
	}{
		{client.Queued, "waiting to download the image", true},
		{client.Queued, "downloading the image to 1 node: 9% (900.0 MiB), about 1m5s left", true},
		{client.Queued, "downloading the image to 2 nodes: 20% (2.0 GiB), about 55s left", false},
		{client.Queued, "the GPUs are reserved for lake-abcdefgh", true},
		{client.Queued, "the GPUs are reserved for hill-7v7v7v7v", false},
		{client.Queued, ganginfo.WaitReason{Detail: "the GPUs are reserved for hill-7v7v7v7v", StartsInMillis: 5000}.String(), false},
		{client.Running, "", true},
		{client.Running, "the blob store is unavailable", true},
	} {
		out.Reset()
		f.apply(update{id: "sea", Update: client.Update{Gang: &client.Gang{ID: "sea", State: c.state, Reason: c.reason}}})
		if printed := out.Len() > 0; printed != c.printed || printed && !strings.Contains(out.String(), c.reason) {
			t.Errorf("%s, %q: printed %q", c.state, c.reason, &out)
		}
	}
}

func TestFollower_PrintsTheCauseOfARestartOnce(t *testing.T) {
	const why = "keeper crashed"
	running := client.Gang{ID: "sea", State: client.Running, Attempt: 1}
	recovering := client.Gang{ID: "sea", State: client.Recovering, Attempt: 1, Why: why}
	accepted := client.Gang{ID: "sea", State: client.Queued}
	requeued := client.Gang{ID: "sea", State: client.Queued, Attempt: 1, Why: why, Reason: "no GPUs are free"}
	launching := client.Gang{ID: "sea", State: client.Launching, Attempt: 2, Why: why}
	runningAgain := client.Gang{ID: "sea", State: client.Running, Attempt: 2, Why: why}
	for name, seen := range map[string][]client.Gang{
		"every state":          {running, recovering, requeued, launching, runningAgain},
		"only the queue":       {running, requeued, launching, runningAgain},
		"no first attempt":     {accepted, runningAgain},
		"without the recovery": {running, launching, runningAgain},
		"only the new attempt": {running, runningAgain},
	} {
		var out strings.Builder
		f := followOne(&out)
		for _, g := range seen {
			f.apply(update{id: "sea", Update: client.Update{Gang: &g}})
		}
		if strings.Count(out.String(), why) != 1 {
			t.Errorf("%s: want the cause printed once, got:\n%s", name, &out)
		}
	}
}

func TestFollower_PrintsAnArraysWaitReasonUntilAnElementStarts(t *testing.T) {
	waiting := client.Gang{State: client.Queued, Reason: "too few usable nodes qualify"}
	for first, want := range map[client.State]bool{client.Succeeded: true, client.Running: false} {
		var out strings.Builder
		followOne(&out).applyArray(new(followedGang), client.Array{State: client.Queued, Gangs: []client.Gang{{State: first}, waiting}})
		if strings.Contains(out.String(), waiting.Reason) != want {
			t.Errorf("wrong output while another element is %s: %q", first, &out)
		}
	}
}

func TestFollower_OrdinaryProgramHasNoProgressBar(t *testing.T) {
	f := followOne(new(strings.Builder))
	f.gangs[0].State = client.Running
	f.gangs[0].Progress = new(client.Progress)
	if line := f.liveText(); !strings.Contains(line, "running for") {
		t.Errorf("the live line is %q", line)
	}
}

// For a later attempt, the time before its placement includes earlier attempts, so it is not shown as waiting.
func TestTimeBreakdown_OmitsTheWaitAfterARestart(t *testing.T) {
	end := client.Gang{State: client.Succeeded, Attempt: 1, Accepted: commandtest.MillisAfter(0)}
	end.Times.Decided = commandtest.MillisAfter(1200 * time.Millisecond)
	end.Times.Started = commandtest.MillisAfter(2500 * time.Millisecond)
	end.Times.Ended = commandtest.MillisAfter(9 * time.Second)
	want := " after 9.0s: waited 1.2s, started in 1.3s, ran 6.5s"
	if got := timeBreakdown(end); got != want {
		t.Errorf("first attempt: %q, want %q", got, want)
	}
	end.Attempt = 2
	want = " after 9.0s: attempt 2 started in 1.3s, ran 6.5s"
	if got := timeBreakdown(end); got != want {
		t.Errorf("second attempt: %q, want %q", got, want)
	}
}

func TestFollower_LogsDownloadsWithoutATerminal(t *testing.T) {
	var out strings.Builder
	now := time.UnixMilli(0)
	f := Follower{t: &terminal.Terminal{Out: &out, Now: func() time.Time { return now }}}
	g := &followedGang{Gang: client.Gang{State: client.Queued, Code: "weights", Reason: "downloading"}, lastLineAt: now}
	for range 25 {
		now = now.Add(time.Second)
		f.printPlainDownload(g)
	}
	if strings.Count(out.String(), "downloading") != 2 {
		t.Errorf("want a line every 10 s, got:\n%s", &out)
	}
}

func TestFollower_PrintsOnePreemptionWarningForAnArray(t *testing.T) {
	var out strings.Builder
	f := &Follower{t: &terminal.Terminal{Out: &out, Now: func() time.Time { return commandtest.Now }}}
	array := client.Array{State: client.Running, Gangs: []client.Gang{
		{ID: "sweep-0", State: client.Running},
		{ID: "sweep-1", State: client.Queued, PreemptionWarning: commandtest.PreemptionWarning},
		{ID: "sweep-2", State: client.Queued, PreemptionWarning: commandtest.PreemptionWarning},
	}}
	g := new(followedGang)
	f.applyArray(g, array)
	f.applyArray(g, array)
	if got := out.String(); strings.Count(got, commandtest.PreemptionWarning) != 1 || !strings.Contains(got, "warning: sweep-1: ") {
		t.Errorf("want one warning, about sweep-1, got:\n%s", got)
	}
}

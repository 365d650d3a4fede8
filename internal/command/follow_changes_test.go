package command

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func followOne(out *strings.Builder) *follower {
	t := &terminal{out: out, now: func() time.Time { return clock }}
	return newFollower(t, nil, []client.Gang{{ID: "sea"}}, false)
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
		{client.Queued, gang.WaitReason{Detail: "the GPUs are reserved for hill-7v7v7v7v", StartsInMillis: 5000}.String(), false},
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

func TestFollower_SaysOnceWhyAGangRestarted(t *testing.T) {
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
			t.Errorf("%s:\n%s", name, &out)
		}
	}
}

func TestFollower_SaysWhyAnArrayWaitsUntilAnElementStarts(t *testing.T) {
	waiting := client.Gang{State: client.Queued, Reason: "too few usable nodes qualify"}
	for first, want := range map[client.State]bool{client.Succeeded: true, client.Running: false} {
		var out strings.Builder
		followOne(&out).applyArray(new(followed), client.Array{State: client.Queued, Gangs: []client.Gang{{State: first}, waiting}})
		if strings.Contains(out.String(), waiting.Reason) != want {
			t.Errorf("beside an element that is %s: %q", first, &out)
		}
	}
}

func TestDetach_WarnsOnlyIfNoNodeMatches(t *testing.T) {
	for code, want := range map[client.WaitCode]bool{client.WaitConstraint: true, client.WaitCapacity: false} {
		var out, errOut strings.Builder
		accepted := client.Gangs{Gangs: []client.Gang{{ID: "sea", Code: code, Reason: "the reason"}}}
		(&terminal{out: &out, err: &errOut}).printIDs(accepted, false)
		if out.String() != "sea\n" || strings.Contains(errOut.String(), "the reason") != want {
			t.Errorf("%s: got %q and %q", code, &out, &errOut)
		}
	}
}

func TestOrdinaryProgram_HasNoProgressBar(t *testing.T) {
	f := followOne(new(strings.Builder))
	f.gangs[0].State = client.Running
	f.gangs[0].Progress = new(client.Progress)
	if line := f.liveText(); !strings.Contains(line, "running for") {
		t.Errorf("the live line is %q", line)
	}

	gangs := testGangs()
	running := &gangs[slices.IndexFunc(gangs, func(g gang.Status) bool { return g.State == gang.Running })]
	running.Progress = new(gang.Progress)
	code, out, _ := play(t.Context(), session{args: []string{"status", string(running.ID)}, address: start(t, &world{gangs: gangs})})
	if code != exitOK || strings.Contains(out, "Progress") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

package command

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const lossWarning = "attempt 1 lost 3h12m of work to a preemption, and the gang may never finish while the cluster is busy; " +
	"to protect it, save checkpoints, or ask an operator for a guarantee, or use a higher tier"

func TestPreemptionWarning_IsShownUntilTheGangEnds(t *testing.T) {
	gangs := testGangs()
	for i := range gangs {
		gangs[i].PreemptionWarning = lossWarning
	}
	address := start(t, &world{gangs: gangs})
	for args, want := range map[string]int{"explain lake-0a1b2": 1, "status hill-7v7v7v7v": 0, "explain dune": 0} {
		code, out, errOut := play(t.Context(), session{args: strings.Fields(args), address: address})
		if got := strings.Count(out, lossWarning); code != exitOK || got != want {
			t.Errorf("%s: exit %d with %d warnings, want %d:\n%s%s", args, code, got, want, out, errOut)
		}
	}
	status := session{args: []string{"status", "lake-0a1b2"}, address: address}
	code, out, errOut := play(t.Context(), status)
	compare(t, "status-preempted", transcript(status, code, out, errOut))
}

func TestPreemptionWarning_IsPrintedOnceWhileFollowing(t *testing.T) {
	updates := life("sea", gang.Succeeded)
	for i := 1; i < len(updates); i++ {
		updates[i].PreemptionWarning = lossWarning
	}
	address := start(t, &world{life: map[string][]gang.Status{"sea": updates}})
	_, out, _ := play(t.Context(), session{args: []string{"submit", "-"}, stdin: seaHCL, address: address})
	if strings.Count(out, "warning: "+lossWarning) != 1 {
		t.Errorf("want one warning, got:\n%s", out)
	}
}

func TestPreemptionWarning_IsPrintedOnceForAnArray(t *testing.T) {
	var out strings.Builder
	f := &follower{t: &terminal{out: &out, now: func() time.Time { return clock }}}
	array := client.Array{State: client.Running, Gangs: []client.Gang{
		{ID: "sweep-0", State: client.Running},
		{ID: "sweep-1", State: client.Queued, PreemptionWarning: lossWarning},
		{ID: "sweep-2", State: client.Queued, PreemptionWarning: lossWarning},
	}}
	g := new(followed)
	f.applyArray(g, array)
	f.applyArray(g, array)
	if got := out.String(); strings.Count(got, lossWarning) != 1 || !strings.Contains(got, "warning: sweep-1: ") {
		t.Errorf("want one warning, about sweep-1, got:\n%s", got)
	}
}

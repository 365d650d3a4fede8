package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestPreemptionWarning_IsShownUntilTheGangEnds(t *testing.T) {
	gangs := testGangs()
	for i := range gangs {
		gangs[i].PreemptionWarning = commandtest.PreemptionWarning
	}
	address := startAgent(t, &fakeScheduler{gangs: gangs})
	for args, want := range map[string]int{"explain lake-0a1b2": 1, "status hill-7v7v7v7v": 0, "explain dune": 0} {
		code, out, errOut := runCLI(t.Context(), session{args: strings.Fields(args), address: address})
		if got := strings.Count(out, commandtest.PreemptionWarning); code != exit.OK || got != want {
			t.Errorf("%s: exit %d with %d warnings, want %d:\n%s%s", args, code, got, want, out, errOut)
		}
	}
	status := session{args: []string{"status", "lake-0a1b2"}, address: address}
	code, out, errOut := runCLI(t.Context(), status)
	commandtest.CompareGolden(t, "status-preempted", transcript(status, code, out, errOut))
}

func TestPreemptionWarning_IsPrintedOnceWhileFollowing(t *testing.T) {
	updates := lifecycle("sea", gang.Succeeded)
	for i := 1; i < len(updates); i++ {
		updates[i].PreemptionWarning = commandtest.PreemptionWarning
	}
	address := startAgent(t, &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": updates}})
	_, out, _ := runCLI(t.Context(), session{args: []string{"submit", "-"}, stdin: testGangHCL, address: address})
	if strings.Count(out, "warning: "+commandtest.PreemptionWarning) != 1 {
		t.Errorf("want one warning, got:\n%s", out)
	}
}

package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestRunnerWarning_NamesTheGPUAndStopsNothing(t *testing.T) {
	w := readyWorld(t, 405, 2, 2)
	id := w.startLongRun(simSpec(16, 8))
	g := w.core.gangs.Get(id)
	w.reportRankSteps(id, 1, 40, unchanged)
	reported := func(run msg.Run, suspect int) (text string) {
		in := msg.KeeperWarning{Keeper: g.Lanes()[0].Keeper(), Run: run, Suspect: suspect, Class: msg.ClassCorrupt, Message: "block 7"}
		for _, a := range w.core.Step(w.now, in).Actions {
			text += fmt.Sprintf("%T%v\n", a, a)
		}
		return text
	}
	got := reported(g.Run(), 11)
	for _, want := range []string{g.Lanes()[1].UUIDs()[3], "block 7", "WarningMeasured"} {
		if !strings.Contains(got, want) {
			t.Errorf("the actions do not mention %q:\n%s", want, got)
		}
	}
	if got := reported(g.Run(), 99); !strings.Contains(got, "block 7") || strings.Contains(got, "gpus") {
		t.Errorf("a warning about an unknown rank gives:\n%s", got)
	}
	if got := reported(msg.Run{Gang: id, Attempt: 2}, 11); got != "" {
		t.Errorf("a warning of another attempt gives:\n%s", got)
	}
	if w.state(id) != gang.Running || w.faultsOf(g.Lanes()[1].UUIDs()[3]) != 0 {
		t.Errorf("the gang is %s, or its GPU was blamed", w.state(id))
	}
}

func TestAmbiguousResume_StaysInTheStatus(t *testing.T) {
	w := readyWorld(t, 405, 2, 2)
	id, keepers := w.startGang(2, simSpec(16, 8))
	for _, k := range keepers {
		w.send(msg.KeeperWarning{Keeper: k.id(), Run: k.run, Class: msg.ClassAmbiguousResume, Message: "set per_rank"})
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	w.failOver()
	if got := w.core.View().Gang(id).OutputWarning; got != "set per_rank" {
		t.Errorf("the warning is %q", got)
	}
}

func TestRunnerWarning_DoubtsAboutTheResultStayInTheStatus(t *testing.T) {
	for class, want := range map[string]string{"assumed_weights": "push it", "model_changed": "model_changed", "corrupt": "corrupt", "custom": ""} {
		w := readyWorld(t, 405, 2, 2)
		id, keepers := w.startGang(2, simSpec(8, 8))
		w.send(msg.KeeperWarning{Keeper: keepers[0].id(), Run: keepers[0].run, Class: class, Message: "push it"})
		w.wantSuccessInAttempt(id, 1)
		if got := w.core.View().Gang(id).OutputWarning; !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: the warning is %q", class, got)
		}
	}
}

func TestRunnerWarning_NoticesAreStoredOnceWithoutOutputWarning(t *testing.T) {
	w := readyWorld(t, 405, 2, 2)
	id, keepers := w.startGang(2, simSpec(16, 8))
	for _, k := range keepers {
		w.send(msg.KeeperWarning{Keeper: k.id(), Run: k.run, Class: "prompt_truncated", Message: "128 tokens"})
		w.send(msg.KeeperWarning{Keeper: k.id(), Run: k.run, Class: "input_ignored", Message: "negative_prompt"})
	}
	w.wantSuccessInAttempt(id, 1)
	w.failOver()

	got := w.core.View().Gang(id)
	want := []gang.Notice{{Code: "prompt_truncated", Message: "128 tokens"}, {Code: "input_ignored", Message: "negative_prompt"}}
	if !slices.Equal(got.Notices, want) || got.OutputWarning != "" {
		t.Errorf("the notices are %v and the output warning %q, want only %v", got.Notices, got.OutputWarning, want)
	}
}

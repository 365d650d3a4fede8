package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func (w *world) refusesResume(spec gang.Spec) bool {
	_, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}})
	return isRefusal(err, "resume_from")
}

func (w *world) jump(d time.Duration) {
	w.now = w.now.Add(d)
	w.tell(msg.Tick{})
}

func TestRetainedCheckpointSurvivesFailoverAndExpires(t *testing.T) {
	w := ready(t, 1, 2, 2)
	id := w.failedWithCheckpoints().ID()
	w.restart(2)
	w.until(2, "a new leader", func() bool { return w.core.step.Deciding() })
	w.jump(gang.DefaultRetain - time.Hour)
	stranger := resuming(id)
	stranger.Tenant = "stranger"
	if !w.refusesResume(stranger) {
		t.Error("another tenant can resume")
	}
	next := w.submit(resuming(id))
	w.until(2, "success", func() bool { return w.state(next) == gang.Succeeded })
	if w.counts["resumed"] != 2 || len(w.saved[id]) == 0 {
		t.Errorf("%d members resumed; stored: %v", w.counts["resumed"], w.saved)
	}
	if w.jump(time.Hour); !w.refusesResume(resuming(id)) {
		t.Error("an expired checkpoint can be resumed")
	}
	w.until(2, "deletion", func() bool { return len(w.saved) == 0 && !w.core.gangs.Get(id).Saves() })
}

func TestResumeFrom_AnotherTemplateNeedsAUser(t *testing.T) {
	w := ready(t, 1, 2, 2)
	source := w.failedWithCheckpoints()
	w.core.gangs.LaunchedWith(source, 0) // its template is unknown, as in a record of release 0.3
	spec := resuming(source.ID())
	spec.Template = "other"
	if !w.refusesResume(spec) {
		t.Error("root loads a checkpoint of another template")
	}
	for _, template := range []msg.Template{{RunAsTenant: true}, {User: "nobody"}, {User: "root"}} {
		request := msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{"other": template}}
		if _, err := w.core.admission.accept(request); err != nil {
			t.Errorf("%+v: %v", template, err)
		}
	}
}

func TestResumeFrom_RootAcceptsWhatOnlyRootTemplatesWrote(t *testing.T) {
	root, nobody := msg.Template{Version: 7}, msg.Template{Version: 7, User: "nobody"}
	for name, c := range map[string]struct {
		chain            []msg.Template // each gang resumes from the one before
		changed, refused bool
	}{
		"no user":                 {chain: []msg.Template{root, root}},
		"a user":                  {chain: []msg.Template{root, nobody}, refused: true},
		"inherited from a user":   {chain: []msg.Template{nobody, root}, refused: true},
		"root by choice":          {chain: []msg.Template{{Version: 7, User: "root"}}, refused: true},
		"changed before a launch": {chain: []msg.Template{root}, changed: true, refused: true},
	} {
		w := ready(t, 1, 2, 2)
		w.runSteps, w.version = 300, 7
		spec := resuming("")
		if c.changed {
			w.version++
			w.submit(simSpec(16, 8))
			w.tell(msg.TemplateSeen{Name: spec.Template, Version: w.version})
		}
		for _, template := range c.chain {
			accepted, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}})
			w.must(err)
			g := accepted[0]
			w.until(2, "a checkpoint", func() bool { return g.State() == gang.Running && len(g.Saved()) > 0 })
			w.tell(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "internal"})
			w.until(2, "failure", func() bool { return g.State() == gang.Failed && g.Unlisted() == 0 })
			spec = resuming(g.ID())
		}
		w.restart(2)
		w.until(2, "a new leader", func() bool { return w.core.step.Deciding() })
		spec.Template = "other"
		if _, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestExpiredCheckpointStaysWhileInUse(t *testing.T) {
	w := ready(t, 2, 2, 2)
	source := w.failedWithCheckpoints()
	w.running(2, simSpec(16, 8))
	queued := w.submit(resuming(source.ID()))
	if w.jump(2 * gang.DefaultRetain); source.RetainedUntil() == 0 {
		t.Fatal("a queued gang lost its checkpoint")
	}
	w.tell(msg.CancelRequest{ID: queued, Reply: 900})
	w.until(2, "cancellation", func() bool { return !w.core.gangs.Get(queued).Saves() })
	w.jump(retainedInterval)
	w.until(2, "deletion", func() bool { return len(w.saved) == 0 })
}

func TestRetention_RefusesNewGangsInsteadOfDeletingCheckpoints(t *testing.T) {
	const count = 1024 // one array
	core, actions := coreWithEndedGangs(count, time.Hour)
	if n := countOf[msg.DropSaved](actions); n > 0 {
		t.Errorf("the checkpoints of %d gangs are deleted early", n)
	}
	wantFullQueue(t, core)
	for tenant, refused := range map[string]bool{core.gangs.All()[0].Tenant(): true, "other": false} {
		if err := core.gangs.CheckSlots([]gang.Spec{{Tenant: tenant}}, count*21/20, worldRules); (err != nil) != refused {
			t.Errorf("with a nearly full queue, tenant %q gets %v", tenant, err)
		}
	}
	later := core.step.Now().Add(time.Hour)
	if n := countOf[msg.DropSaved](core.Step(later, msg.Tick{}).Actions); n != count {
		t.Errorf("the checkpoints of %d gangs expire", n)
	}
}

func TestCheckpoints_KeepNoStateForArchivedGangs(t *testing.T) {
	w := keepsTwo(t, 4)
	var entries []int
	for range 5 {
		id := w.submit(saver("production", 8, 8))
		w.await(id, gang.Succeeded)
		w.until(2, "archiving", func() bool { return w.recordsOfGangs() <= 2 })
		entries = append(entries, w.size("checkpoints."))
	}
	if len(w.archived) != 3 || entries[4] > entries[1] {
		t.Errorf("%d gangs are archived; entries after each gang: %v", len(w.archived), entries)
	}
}

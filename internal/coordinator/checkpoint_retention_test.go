package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func (w *world) refusesResume(spec gang.Spec) bool {
	_, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}})
	return isRefusal(err, "resume_from")
}

// jump advances the clock by d, and sends a single tick.
func (w *world) jump(d time.Duration) {
	w.now = w.now.Add(d)
	w.send(msg.Tick{})
}

func TestCheckpoint_OutlivesItsGangHoweverThatEnds(t *testing.T) {
	endings := map[gang.State]func(*world, *gangs.Gang){
		gang.Succeeded: func(*world, *gangs.Gang) {},
		gang.Cancelled: func(w *world, g *gangs.Gang) { w.send(msg.CancelRequest{ID: g.ID(), Reply: 900}) },
		gang.Failed: func(w *world, g *gangs.Gang) {
			w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "internal"})
		},
	}
	for state, end := range endings {
		w := twoFinishedWorld(t, 1)
		w.runSteps = 300
		g := w.core.gangs.Get(w.submit(resumeSpec("")))
		w.until(2, "a checkpoint", func() bool { return g.State() == gang.Running && len(g.SavedCheckpoints()) > 0 })
		end(w, g)
		w.await(g.ID(), state)
		w.runToSuccess(2)
		w.until(2, "archiving", func() bool { return w.core.gangs.Get(g.ID()) == nil })
		w.jump(1000 * 24 * time.Hour)

		accepted, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{resumeSpec(g.ID())}, ResumeSources: w.archived})
		if err != nil || accepted[0].NewestCheckpoint().FromGang != g.ID() || len(w.saved[g.ID()]) == 0 {
			t.Errorf("%s: the store has %v, and a resume gets %v", state, w.saved[g.ID()], err)
		}
	}
}

func TestRetain_LimitsResumesAcrossAFailover(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.runSteps = 300
	spec := resumeSpec("")
	spec.Checkpoint.Retain = new(2 * time.Hour)
	g := w.core.gangs.Get(w.submit(spec))
	w.until(2, "a checkpoint", func() bool { return len(g.SavedCheckpoints()) > 0 })
	id := g.ID()
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.await(id, gang.Cancelled)
	w.restart(2)
	w.until(2, "a new leader", func() bool { return w.core.step.Deciding() })
	w.jump(time.Hour)
	otherTenant := resumeSpec(id)
	otherTenant.Tenant = "stranger"
	if !w.refusesResume(otherTenant) {
		t.Error("another tenant can resume")
	}
	next := w.submit(resumeSpec(id))
	if !w.core.View().Inherited(id) {
		t.Error("the checkpoint can expire while the new gang needs it")
	}
	w.await(next, gang.Succeeded)
	if w.counts["resumed"] != 2 {
		t.Errorf("%d members resumed", w.counts["resumed"])
	}
	w.jump(time.Hour)
	if !w.refusesResume(resumeSpec(id)) {
		t.Error("an expired checkpoint can be resumed")
	}
}

func TestRetain_ZeroDeletesCheckpointsAtOnce(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.runSteps = 300
	spec := resumeSpec("")
	spec.Checkpoint.Retain = new(time.Duration)
	g := w.core.gangs.Get(w.submit(spec))
	w.until(2, "a checkpoint", func() bool { return len(g.SavedCheckpoints()) > 0 })
	w.send(msg.CancelRequest{ID: g.ID(), Reply: 900})
	w.until(2, "deletion", func() bool { return !g.HasCheckpointData() })
	if len(w.saved) > 0 || !w.refusesResume(resumeSpec(g.ID())) {
		t.Errorf("the store has %v", w.saved)
	}
}

func TestRetain_DefaultOfAnEarlierReleaseIsLifted(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	g := w.failGangWithCheckpoints()
	stored := g.Record()
	stored.RetainedUntil = gang.Millis(w.now.Add(24 * time.Hour))
	w.kv[gang.RecordKey(g.ID())] = gang.Encode(stored)
	w.restart(2)
	w.until(2, "a new leader", func() bool { return w.core.step.Deciding() })
	w.jump(48 * time.Hour)
	if w.refusesResume(resumeSpec(g.ID())) {
		t.Error("the checkpoint has expired")
	}
}

func TestResumeFrom_AnotherTemplateNeedsAUser(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	source := w.failGangWithCheckpoints()
	w.core.gangs.RecordTemplateVersion(source, 0) // its template is unknown, as in a record of release 0.3
	spec := resumeSpec(source.ID())
	spec.Template = "other"
	if !w.refusesResume(spec) {
		t.Error("a template that runs as root may resume from another template's checkpoint, want a refusal")
	}
	asService := msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{"other": {RunAsService: true}}}
	if _, err := w.core.admission.accept(asService); !isRefusal(err, "resume_from") {
		t.Errorf("the service user loads a checkpoint of another template: %v", err)
	}
	for _, template := range []msg.Template{{RunAsTenant: true}, {User: "nobody"}, {User: "root"}} {
		request := msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{"other": template}}
		if _, err := w.core.admission.accept(request); err != nil {
			t.Errorf("%+v: %v", template, err)
		}
	}
}

func TestResumeFrom_RootAcceptsWhatOnlyRootTemplatesWrote(t *testing.T) {
	root := msg.Template{Version: 7}
	nobody := msg.Template{Version: 7, User: "nobody"}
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
		w := readyWorld(t, 1, 2, 2)
		w.runSteps = 300
		w.version = 7
		spec := resumeSpec("")
		if c.changed {
			w.version++
			w.submit(simSpec(16, 8))
			w.send(msg.TemplateSeen{Name: spec.Template, Version: w.version})
		}
		for _, template := range c.chain {
			accepted, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}})
			w.must(err)
			g := accepted[0]
			w.until(2, "a checkpoint", func() bool { return g.State() == gang.Running && len(g.SavedCheckpoints()) > 0 })
			w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "internal"})
			w.until(2, "failure", func() bool { return g.State() == gang.Failed && g.UnlistedAttempt() == 0 })
			spec = resumeSpec(g.ID())
		}
		w.restart(2)
		w.until(2, "a new leader", func() bool { return w.core.step.Deciding() })
		spec.Template = "other"
		if _, err := w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{spec}}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestKeptCheckpoints_TakeNoQueueSlots(t *testing.T) {
	core, actions := coreWithEndedGangs(1024)
	if n := countOf[msg.DropSaved](actions); n > 0 {
		t.Errorf("the checkpoints of %d gangs are deleted", n)
	}
	if err := core.admission.checkLimits([]gang.Spec{simSpec(1, 1)}); err != nil {
		t.Errorf("a submission gets %v", err)
	}
}

func TestCheckpoints_KeepNoStateForArchivedGangs(t *testing.T) {
	w := twoFinishedWorld(t, 4)
	var entries []int
	for range 5 {
		id := w.submit(checkpointedSpec("production", 8, 8))
		w.await(id, gang.Succeeded)
		w.until(2, "archiving", func() bool { return w.gangRecordCount() <= 2 })
		entries = append(entries, w.sizeOf("checkpoints."))
	}
	if len(w.archived) != 3 || entries[4] > entries[1] {
		t.Errorf("%d gangs are archived; entries after each gang: %v", len(w.archived), entries)
	}
}

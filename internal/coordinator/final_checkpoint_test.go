package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// runToFinalCheckpoint runs a gang whose member 1 stores a part, and fails over before member 0 ends.
func (w *world) runToFinalCheckpoint(spec gang.Spec) *gangs.Gang {
	id, keepers := w.startGang(2, spec)
	w.send(msg.KeeperResult{Keeper: keepers[1].id(), Run: keepers[1].run, FinalPart: true})
	w.restart(2)
	w.until(2, "success, and the deletion of other checkpoints", func() bool {
		g := w.core.gangs.Get(id)
		return g != nil && g.State() == gang.Succeeded && !g.HasCheckpointData()
	})
	return w.core.gangs.Get(id)
}

func TestFinalCheckpoint_IsKeptWithoutAQueueSlot(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	g := w.runToFinalCheckpoint(simSpec(16, 8)) // it has no checkpoint block
	if f := g.FinalCheckpoint(); f == nil || f.Until != 0 {
		t.Fatalf("got the final checkpoint %+v, want one without a limit", f)
	}
	if w.core.gangs.MustStayInConsul(g) {
		t.Error("the gang cannot be archived")
	}
}

func TestFinalCheckpoint_CanBeResumedFromTheArchiveUntilItExpires(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	spec := simSpec(16, 8)
	spec.Checkpoint = &gang.Checkpoint{Retain: new(time.Hour)}
	g := w.runToFinalCheckpoint(spec)
	archived := map[gang.ID]ganginfo.Status{g.ID(): *w.core.View().Gang(g.ID())}
	w.core.gangs.Remove(g)
	resume := func(tenant string) ([]*gangs.Gang, error) {
		resumer := resumeSpec(g.ID())
		resumer.Tenant = tenant
		return w.core.admission.accept(msg.SubmitRequest{Specs: []gang.Spec{resumer}, ResumeSources: archived})
	}

	if _, err := resume("stranger"); !isRefusal(err, "resume_from") {
		t.Errorf("another tenant gets %v", err)
	}
	accepted, err := resume(g.Tenant())
	w.must(err)
	if s := accepted[0].NewestCheckpoint(); s == nil || !s.Final || s.FromGang != g.ID() {
		t.Errorf("the new gang starts from %+v", s)
	}
	if !w.core.View().Inherited(g.ID()) {
		t.Error("the checkpoint can expire while the new gang waits")
	}
	w.jump(time.Hour)
	if _, err := resume(g.Tenant()); !isRefusal(err, "resume_from") {
		t.Errorf("after retain: %v", err)
	}
}

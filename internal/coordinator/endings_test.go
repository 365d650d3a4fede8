package coordinator

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// subscribe sends the subscribers, as the loop does at the start of each term.
func (w *world) subscribe() { w.send(msg.Subscribers{Tenants: []string{simSpec(1, 1).Tenant}}) }

func (w *world) unannouncedIDs() (ids []gang.ID) {
	for _, e := range w.core.View().Unannounced(100) {
		ids = append(ids, e.ID)
	}
	return ids
}

func TestEndings_StayInConsulUntilTheyAreAnnounced(t *testing.T) {
	w := twoFinishedWorld(t, 810)
	w.subscribe()
	first := w.runToSuccess(1)[0]
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	later := w.runToSuccess(3) // no tenant subscribes in this term
	w.until(2, "a later gang is archived", func() bool { return w.core.gangs.Get(later[0]) == nil })
	if got := w.unannouncedIDs(); !slices.Equal(got, []gang.ID{first}) {
		t.Fatalf("unannounced: %q, want %q", got, first)
	}
	w.send(msg.EndingsAnnounced{IDs: []gang.ID{first}})
	w.restart(2)
	if got := w.unannouncedIDs(); len(got) > 0 {
		t.Errorf("the next leader announces %q again", got)
	}
	w.until(2, "the gang is archived", func() bool { return w.core.gangs.Get(first) == nil })
}

func TestEndings_SkipVideosAndOtherTenants(t *testing.T) {
	w := warmWorld(t, 4, 2, 2)
	w.subscribe()
	ofVideo, foreign := simSpec(1, 1), simSpec(1, 1)
	ofVideo.Video = "video_3o0im9bc6v1k2f8q0a5r7t4s9e"
	foreign.Tenant = "globex"
	w.awaitSuccess(w.submit(ofVideo))
	w.awaitSuccess(w.submit(foreign))
	if got := w.unannouncedIDs(); len(got) > 0 {
		t.Errorf("unannounced: %q", got)
	}
}

func TestEndings_ArrayEndsOnceDespiteInterruptedCancellation(t *testing.T) {
	for committed, total := 0, 1; committed <= total; committed++ {
		w := warmWorld(t, 4, 2, 2)
		w.subscribe()
		ids := w.submitAll(stageSpec("sweep", "0-249%1"))
		array := w.core.gangs.Get(ids[0]).Array().ID
		w.send(msg.ArrayRequest{ID: array, Action: gang.HoldArray})
		w.awaitSuccess(ids[0])
		if got := w.unannouncedIDs(); len(got) > 0 {
			t.Fatalf("unannounced after one element: %q", got)
		}
		batches := w.core.Step(w.now, msg.ArrayRequest{ID: array, Action: gang.CancelArray}).Batches
		total = len(batches)
		for _, b := range batches[:committed] {
			w.commit(b)
		}
		w.failOver()
		w.subscribe()
		if got := w.unannouncedIDs(); (len(got) > 0) != (committed == total) {
			t.Errorf("unannounced after %d of %d transactions: %q", committed, total, got)
		}
		w.send(msg.ArrayRequest{ID: array, Action: gang.CancelArray})
		endings := w.core.View().Unannounced(100)
		if len(endings) != 1 {
			t.Fatalf("after %d of %d transactions, the endings are %+v", committed, total, endings)
		}
		e := endings[0]
		counted := e.Elements[gang.Succeeded] == 1 && e.Elements[gang.Cancelled] == 249
		if e.ID != array || e.Name != "sweep" || e.State != gang.Cancelled || !counted || !strings.HasPrefix(e.Why, "element 1: ") {
			t.Errorf("the ending is %+v", e)
		}
	}
}

func TestEndings_QuoteNoOutputOfAGangWithSecrets(t *testing.T) {
	const summary, output = "rank 0: exited with code 1", " (its last line: invalid token hunter2)"
	for want, secrets := range map[string]gang.Secrets{summary + output: nil, summary: {"TOKEN": "hunter2"}} {
		w := warmWorld(t, 4, 2, 2)
		w.subscribe()
		w.submit(simSpec(16, 8))
		g := w.core.gangs.Get(w.submit(simSpec(1, 1)))
		g.Spec().Overrides = &gang.Overrides{SecretEnv: secrets}
		w.transition(func() { w.core.stopper.endQueued(g, gang.Failed, summary+output) })
		if got := w.core.View().Unannounced(100); len(got) != 1 || got[0].Why != want {
			t.Errorf("the endings are %+v, want the reason %q", got, want)
		}
	}
}

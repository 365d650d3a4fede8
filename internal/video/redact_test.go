package video

import (
	"bytes"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestDelete_RedactsAVideoThatHasJustFailed(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	r := request("a", "1", nil)
	id := w.mustCreate(r)
	w.runUntil(id, Running)
	w.gangs[id.GangID()].State = gang.Failed
	w.gangs[id.GangID()].Why = "cannot render " + r.Request.Prompt
	w.step(GangUpdated{id, *w.gangs[id.GangID()]})
	w.delete(id)
	for key, value := range w.kv {
		if bytes.Contains(value, []byte(r.Request.Prompt)) || bytes.Contains(value, []byte(r.Sum)) {
			t.Errorf("%s still has the prompt or its hash: %s", key, value)
		}
	}
	w.step(Erased{ID: id}) // the result of the Erase that followed the failure, which keeps the logs
	if !slices.ContainsFunc(w.tasks, func(a Action) bool { e, ok := a.(Erase); return ok && e.Logs != nil }) {
		t.Error("the logs and the gang are not erased")
	}
}

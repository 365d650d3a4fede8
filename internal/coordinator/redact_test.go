package coordinator

import (
	"bytes"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func (w *world) redact(id gang.ID) error {
	reply := len(w.answers) + 1
	w.send(msg.RedactRequest{ID: id, Reply: reply})
	return w.answers[reply].Err
}

func TestRedact_RemovesParamsFromConsulAndTheArchive(t *testing.T) {
	w := twoFinishedWorld(t, 810)
	spec := simSpec(8, 8)
	spec.Params = []byte(`{"prompt":"private"}`)
	id := w.submit(spec)
	if err := w.redact(id); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("redacting a live gang: %v", err)
	}
	w.until(2, "success", func() bool { return w.ended[id] == gang.Succeeded })
	w.must(w.redact(id))
	for key, value := range w.kv {
		if bytes.Contains(value, []byte("private")) {
			t.Errorf("%s still has the prompt", key)
		}
	}
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	w.runToSuccess(2)
	w.until(2, "archived", func() bool { return w.core.gangs.Get(id) == nil })
	if got := w.archived[id].Spec; got.Params != nil || got.Name != spec.Name {
		t.Errorf("archived %+v", got)
	}
}

func TestRedact_WaitsForAWriteToTheArchive(t *testing.T) {
	w := twoFinishedWorld(t, 801)
	id := w.runToSuccess(3)[0]
	w.until(2, "the write has begun", func() bool { return len(w.archived) == 1 })
	if err := w.redact(id); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("got %v", err)
	}
	w.until(2, "archived", func() bool { return w.core.gangs.Get(id) == nil })
	w.must(w.redact(id))
}

// gangd doctor expects every result in the census to be in the blob store.
func TestRedact_RemovesTheResultFromTheCensus(t *testing.T) {
	w := twoFinishedWorld(t, 810)
	id := w.submit(simSpec(8, 8))
	w.until(2, "success", func() bool { return w.ended[id] == gang.Succeeded })
	expect := func(when string, want int) {
		t.Helper()
		if got := w.core.View().Census().Results; len(got) != want {
			t.Errorf("%s: results are %v, want %d", when, got, want)
		}
	}
	expect("before deletion", 1)
	w.must(w.redact(id))
	expect("after deletion", 0)
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	expect("after a failover", 0)
}

package coordinator

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestCancel_FinishingGangOnlyIfItsResultIsMissing(t *testing.T) {
	for cause, want := range map[error]gang.State{msg.ErrResultMissing: gang.Cancelled, errors.New("connection refused"): gang.Succeeded} {
		t.Run(cause.Error(), func(t *testing.T) {
			w := readyWorld(t, 1, 1, 2)
			id := w.submit(simSpec(8, 8))
			w.await(id, gang.Finishing)
			maps.DeleteFunc(w.calls, func(_ string, calls []msg.Action) bool { _, publish := calls[0].(msg.Publish); return publish })
			w.send(msg.Published{Run: msg.Run{Gang: id, Attempt: 1}, Err: cause})
			w.send(msg.CancelRequest{ID: id, Reply: 900})
			w.await(id, want)
		})
	}
}

func TestPublish_FailoverDoesNotExtendTheWaitForAMissingResult(t *testing.T) {
	for cause, fails := range map[error]bool{msg.ErrResultMissing: true, errors.New("connection refused"): false} {
		w := readyWorld(t, 1, 1, 2)
		id := w.submit(simSpec(8, 8))
		w.await(id, gang.Finishing)
		w.now = w.now.Add(25 * time.Hour)
		g := w.core.gangs.Get(id)
		w.transition(func() { w.core.results.Publish(g) }) // as a new leader does
		w.send(msg.Published{Run: g.Run(), Err: cause})
		if (g.State() != gang.Finishing) != fails {
			t.Errorf("%v: the gang is %s", cause, g.State())
		}
	}
}

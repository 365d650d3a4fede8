package coordinator

import (
	"errors"
	"maps"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestCancel_FinishingGangOnlyIfItsResultIsMissing(t *testing.T) {
	for cause, want := range map[error]gang.State{msg.ErrResultMissing: gang.Cancelled, errors.New("connection refused"): gang.Succeeded} {
		t.Run(cause.Error(), func(t *testing.T) {
			w := ready(t, 1, 1, 2)
			id := w.submit(simSpec(8, 8))
			w.await(id, gang.Finishing)
			maps.DeleteFunc(w.calls, func(_ string, calls []msg.Action) bool { _, publish := calls[0].(msg.Publish); return publish })
			w.tell(msg.Published{Run: msg.Run{Gang: id, Attempt: 1}, Err: cause})
			w.tell(msg.CancelRequest{ID: id, Reply: 900})
			w.await(id, want)
		})
	}
}

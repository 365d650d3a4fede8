package leader

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/timeline"
)

func TestSubmit_RecordsWhereItWaited(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		time.Sleep(time.Second)
		slowConsul := make(chan struct{})
		h.withLock(func() { h.commitGate = slowConsul })
		started := time.Now()
		ctx = timeline.Begin(ctx)
		submission := h.startSubmit(ctx)
		time.Sleep(70 * time.Millisecond)
		commitMillis := time.Since(started).Milliseconds()
		close(slowConsul)
		synctest.Wait()
		if a := mustRespond(t, submission); a.err != nil {
			t.Fatal(a.err)
		}
		want := []string{"check;dur=0.0", "queue;dur=0.0", "decide;dur=0.0", "batch;dur=0.0", fmt.Sprintf("commit;dur=%d.0", commitMillis)}
		if got := timeline.From(ctx).String(); got != strings.Join(want, ", ") {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRequest_OvertakesReportBacklog(t *testing.T) {
	term := &term{inputs: make(chan msg.Input, maxInputs)}
	for range maxInputs {
		term.inputs <- msg.HostHeard{}
	}
	step := term.withRequest(msg.SubmitRequest{})
	if _, last := step[len(step)-1].(msg.SubmitRequest); !last || len(step) > maxReportsWithRequests+1 {
		t.Errorf("the request's step has %d inputs, and ends with %T", len(step), step[len(step)-1])
	}
}

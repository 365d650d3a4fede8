package service

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

type unreadableLogs struct{ *client.Client }

func (unreadableLogs) LogPage(context.Context, string, client.LogQuery) (client.LogPage, error) {
	return client.LogPage{}, io.ErrUnexpectedEOF
}

func TestAddOutput_ReportsAnAbandonedLog(t *testing.T) {
	for _, c := range []struct {
		state client.State
		ended int64
		done  bool
	}{{client.Running, 0, false}, {client.Succeeded, time.Now().UnixMilli(), false}, {client.Succeeded, 1, true}} {
		g := client.Gang{ID: "a", Attempt: 1, State: c.state}
		g.Times.Ended = c.ended
		var r Report
		r.addOutput(t.Context(), unreadableLogs{}, g)
		if r.Done != c.done || strings.Contains(string(r.Stderr), "gangd logs a") != c.done {
			t.Errorf("%+v: the report has Done = %v and stderr %q, want advice to run gangd logs exactly when it is done", c, r.Done, r.Stderr)
		}
	}
}

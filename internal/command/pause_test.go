package command

import (
	"context"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (sched *fakeScheduler) SaveAndStop(_ context.Context, id gang.ID, _ gang.StopOptions, _ gang.Actor) (ganginfo.Status, error) {
	return sched.lifecycles[id.Name()][0], nil
}

func TestPause_ReportsTheOutcome(t *testing.T) {
	id := gang.NewID("sea", [5]byte{})
	saving := ganginfo.Status{Record: gang.Record{ID: id, State: gang.Running, PendingStop: gang.PendingStop{Action: gang.StopPause}}, Reason: "saving"}
	unsaved := gang.Record{State: gang.Queued, Held: true, StopError: "no save"}
	for _, c := range []struct {
		line    string
		outcome gang.Record
		code    int
		want    string
	}{
		{"pause", gang.Record{State: gang.Queued, Held: true}, 0, "is paused"},
		{"pause", gang.Record{State: gang.Running, StopError: "abandoned"}, 1, "is running; abandoned"},
		{"pause", gang.Record{State: gang.Running}, 1, "withdrawn"},
		{"pause", gang.Record{State: gang.Succeeded}, 0, "succeeded"},
		{"pause", gang.Record{State: gang.Failed}, 1, "failed"},
		{"pause", unsaved, 1, "is paused; no save"},
		{"pause -force", unsaved, 0, "is paused; no save"},
		{"pause -detach", unsaved, 0, "is running: saving"},
		{"cancel -save", gang.Record{State: gang.Cancelled}, 0, "cancelled"},
		{"cancel -force", unsaved, 2, "require -save"},
		{"status", unsaved, 0, "no save"},
	} {
		c.outcome.ID = id
		address := startAgent(t, &fakeScheduler{gangs: []ganginfo.Status{saving}, lifecycles: map[string][]ganginfo.Status{"sea": {saving, {Record: c.outcome}}}})
		code, out, errOut := runCLI(t.Context(), session{args: append(strings.Fields(c.line), string(id)), address: address})
		if code != c.code || !strings.Contains(out+errOut, c.want) {
			t.Errorf("%s: want %d and %q, got %d: %s%s", c.line, c.code, c.want, code, out, errOut)
		}
	}
}

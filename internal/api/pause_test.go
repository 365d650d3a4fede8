package api

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (s *fakeScheduler) SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, _ gang.Actor) (ganginfo.Status, error) {
	g, err := s.Gang(ctx, id)
	g.PendingStop = gang.PendingStop{Action: o.Action, Force: o.Force, Deadline: o.Timeout.Milliseconds()}
	return g, err
}

func TestSaveAndStop_Options(t *testing.T) {
	a := newSecuredAgentWith(t, Options{})
	for _, c := range []struct {
		route, body string
		status      int
		want        string
	}{
		{"pause", "{}", 202, `{"action":"pause","since_ms":0,"deadline_ms":0}`},
		{"save-and-cancel", `{"force":true,"timeout_ms":5}`, 202, `{"action":"cancel","force":true,"since_ms":0,"deadline_ms":5}`},
		{"pause", `{"timeout_ms":-1}`, 422, "timeout_ms"},
		{"pause", `{"timeout_ms":9223372036854775807}`, 422, "timeout_ms"},
		{"pause", `{"force":`, 400, "invalid request body"},
	} {
		status, body := a.call(t, a.acme, http.MethodPost, "/v1/gangs/"+string(a.gangs[0].ID)+"/"+c.route, c.body)
		if status != c.status || !strings.Contains(body, c.want) {
			t.Errorf("%s %s: %d %s", c.route, c.body, status, body)
		}
	}
}

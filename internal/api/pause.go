package api

import (
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

const maxStopTimeout = 7 * 24 * time.Hour

// stopRoute returns a route that stops a gang after it has saved a last checkpoint.
func (s *Server) stopRoute(action gang.StopAction, path, id, summary string) rest.Route {
	return rest.Route{
		Method: "POST", Path: path, Access: rest.Tenants, ID: id, Summary: summary,
		Serve:   func(w http.ResponseWriter, r *http.Request) error { return s.saveAndStop(w, r, action) },
		Request: client.StopRequest{}, Responses: rest.Responses{202: client.Gang{}}, Errors: []int{400, 404, 409, 422},
	}
}

func (s *Server) saveAndStop(w http.ResponseWriter, r *http.Request, action gang.StopAction) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	var body client.StopRequest
	if err := rest.ReadJSON(r, &body, `{} or {"force": true, "timeout_ms": 60000}`); err != nil {
		return err
	}
	if body.TimeoutMillis < 0 || body.TimeoutMillis > maxStopTimeout.Milliseconds() {
		return gang.RefuseField("timeout_ms", "must be between 0 and 7 days")
	}
	options := gang.StopOptions{Action: action, Force: body.Force, Timeout: time.Duration(body.TimeoutMillis) * time.Millisecond}
	g, err := s.queueFor(r).SaveAndStop(r.Context(), id, options, actorOf(r))
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusAccepted, GangView(g))
	return nil
}

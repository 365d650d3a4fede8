package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

func (s *Server) listWindows(w http.ResponseWriter, r *http.Request) error {
	windows, err := s.scheduler.Windows(r.Context())
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.Maintenance{Windows: convertAll(windows, windowView)})
	return nil
}

func (s *Server) planWindow(w http.ResponseWriter, r *http.Request) error {
	var body client.Window
	if err := rest.ReadJSON(r, &body, `{"from_ms": N, "until_ms": N} with optional "tenants", and "nodes" or "level" and "domain"`); err != nil {
		return err
	}
	name := r.PathValue("name")
	if body.Name != "" && body.Name != name {
		return rest.Invalid("name", "name %q does not match the window name in the path", body.Name)
	}
	body.Name = name
	if err := s.scheduler.PlanWindow(r.Context(), windowRecord(body)); err != nil {
		return err
	}
	return s.listWindows(w, r)
}

func (s *Server) cancelWindow(w http.ResponseWriter, r *http.Request) error {
	if err := s.scheduler.CancelWindow(r.Context(), r.PathValue("name")); err != nil {
		return err
	}
	return s.listWindows(w, r)
}

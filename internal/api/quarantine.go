package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

func (s *Server) listQuarantines(w http.ResponseWriter, r *http.Request) error {
	gpus, err := s.scheduler.Quarantines(r.Context())
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.Quarantine{GPUs: convertAll(gpus, quarantineView)})
	return nil
}

func (s *Server) startQuarantine(w http.ResponseWriter, r *http.Request) error {
	var body client.QuarantineRequest
	if err := rest.ReadJSON(r, &body, `{"why": "TEXT"}`); err != nil {
		return err
	}
	if err := s.scheduler.StartQuarantine(r.Context(), r.PathValue("gpu"), body.Why); err != nil {
		return err
	}
	return s.listQuarantines(w, r)
}

func (s *Server) endQuarantine(w http.ResponseWriter, r *http.Request) error {
	if err := s.scheduler.EndQuarantine(r.Context(), r.PathValue("gpu")); err != nil {
		return err
	}
	return s.listQuarantines(w, r)
}

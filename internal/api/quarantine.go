package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
)

func (s *Server) quarantines(w http.ResponseWriter, r *http.Request) error {
	gpus, err := s.scheduler.Quarantines(r.Context())
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, client.Quarantine{GPUs: viewAll(gpus, quarantineView)})
	return nil
}

func (s *Server) endQuarantine(w http.ResponseWriter, r *http.Request) error {
	if err := s.scheduler.EndQuarantine(r.Context(), r.PathValue("gpu")); err != nil {
		return err
	}
	return s.quarantines(w, r)
}

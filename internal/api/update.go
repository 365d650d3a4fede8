package api

import (
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

func (s *Server) updateGang(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	if err := s.update(r, g.ID); err != nil {
		return err
	}
	return s.getGang(w, r)
}

func (s *Server) updateArray(w http.ResponseWriter, r *http.Request) error {
	elements, err := s.requestedArray(r)
	if err != nil {
		return err
	}
	if err := s.update(r, elements[0].Array.ID); err != nil {
		return err
	}
	return s.getArray(w, r)
}

// update applies the request's body to a gang or array that the caller may change.
func (s *Server) update(r *http.Request, id gang.ID) error {
	var body client.UpdateRequest
	if err := rest.ReadJSON(r, &body, `{"tier": "NAME", "max_run": "48h", "estimate": "36h"}`); err != nil {
		return err
	}
	if body == (client.UpdateRequest{}) {
		return rest.Invalid("", "specify at least one of tier, max_run and estimate")
	}
	return s.scheduler.Update(r.Context(), id, updateOf(body))
}

func updateOf(body client.UpdateRequest) gang.Update {
	return gang.Update{Tier: body.Tier, MaxRun: (*time.Duration)(body.MaxRun), Estimate: (*time.Duration)(body.Estimate)}
}

package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

func (s *Server) explainGang(w http.ResponseWriter, r *http.Request) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	out, err := s.queueFor(r).Explain(r.Context(), id)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, ExplanationView(out))
	return nil
}

func (s *Server) holdGang(w http.ResponseWriter, r *http.Request) error { return s.setHeld(w, r, true) }
func (s *Server) releaseGang(w http.ResponseWriter, r *http.Request) error {
	return s.setHeld(w, r, false)
}

func actorOf(r *http.Request) gang.Actor {
	if rest.InfoOf(r).Caller.Role == auth.Operator {
		return gang.ByOperator
	}
	return gang.ByTenant
}

func (s *Server) setHeld(w http.ResponseWriter, r *http.Request, held bool) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	g, err := s.queueFor(r).Hold(r.Context(), id, held, actorOf(r))
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, GangView(g))
	return nil
}

func (s *Server) forceRelease(w http.ResponseWriter, r *http.Request) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	g, err := s.queueFor(r).ForceRelease(r.Context(), id, actorOf(r))
	if err == nil {
		rest.WriteJSON(w, http.StatusOK, GangView(g))
	}
	return err
}

func (s *Server) reorderGang(w http.ResponseWriter, r *http.Request) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	var body client.Reorder
	if err := rest.ReadJSON(r, &body, `{"before": "ID"}, {"to": "first"} or {"to": "last"}`); err != nil {
		return err
	}
	switch {
	case (body.Before == "") == (body.To == ""), body.To != "" && body.To != client.ToFirst && body.To != client.ToLast:
		return rest.Invalid("to", `specify exactly one of {"before": "ID"}, {"to": "first"} and {"to": "last"}`)
	case body.Before != "":
		if _, err := gang.ParseID(body.Before); err != nil {
			return rest.Invalid("before", "%v", err)
		}
	}
	g, err := s.queueFor(r).Reorder(r.Context(), id, gang.ID(body.Before), body.To == client.ToLast)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, GangView(g))
	return nil
}

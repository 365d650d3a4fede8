package api

import (
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// maxTokenTTL is ten years.
const maxTokenTTL = 87_600 * time.Hour

func (s *Server) listTokens(w http.ResponseWriter, r *http.Request) error {
	tokens, err := s.scheduler.Tokens(r.Context())
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.Tokens{Tokens: convertAll(tokens, tokenView)})
	return nil
}

func (s *Server) createToken(w http.ResponseWriter, r *http.Request) error {
	var body client.TokenRequest
	if err := rest.ReadJSON(r, &body, `{"role": "operator", "viewer", "tenant" or "node"} with optional "tenant", "scope", "node", "name" and "ttl_ms"`); err != nil {
		return err
	}
	if body.TTLMillis < 0 || body.TTLMillis > maxTokenTTL.Milliseconds() {
		return rest.Invalid("ttl_ms", "invalid ttl_ms %d: must be between 0 and %d", body.TTLMillis, maxTokenTTL.Milliseconds())
	}
	token := auth.Token{Name: body.Name, Role: auth.Role(body.Role), Tenant: body.Tenant, Scope: auth.Scope(body.Scope), Node: body.Node, Created: gang.Millis(time.Now())}
	if body.TTLMillis > 0 {
		token.Expires = token.Created + body.TTLMillis
	}
	if err := token.Validate(); err != nil {
		return err
	}
	created, secret, err := s.scheduler.CreateToken(r.Context(), token)
	if err != nil {
		return err
	}
	rest.InfoOf(r).ChangedIDs = []string{created.ID}
	w.Header().Set("Cache-Control", "no-store")
	rest.WriteJSON(w, http.StatusCreated, client.CreatedToken{Token: tokenView(created), Secret: secret})
	return nil
}

func (s *Server) revokeToken(w http.ResponseWriter, r *http.Request) error {
	if err := s.scheduler.RevokeToken(r.Context(), r.PathValue("id")); err != nil {
		return err
	}
	return s.listTokens(w, r)
}

package auth

import (
	"encoding/json"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Scope restricts a tenant token to one API. The empty scope allows both.
type Scope string

// The valid values of Scope.
const (
	// ScopeVideos covers videos, their models, their webhooks and usage.
	ScopeVideos Scope = "videos"
	// ScopeGangs covers everything else that a tenant may use.
	ScopeGangs Scope = "gangs"
)

// Allows reports whether a token with this scope may use an API.
func (s Scope) Allows(api Scope) bool { return s == "" || s == api }

func (s Scope) validate(role Role) error {
	switch {
	case s == "":
		return nil
	case s != ScopeVideos && s != ScopeGangs:
		return gang.RefuseField("scope", "invalid scope %.80q: must be %s or %s", s, ScopeVideos, ScopeGangs)
	case role != Tenant:
		return gang.RefuseField("scope", "a token with role %s cannot have a scope", role)
	}
	return nil
}

// storedRecord is a Record without its JSON methods.
type storedRecord Record

// MarshalJSON stores the scope as part of the role, as in "tenant:videos". A reader that does not know
// scopes rejects that role. It would ignore a separate field, and grant all of the tenant's rights.
func (r Record) MarshalJSON() ([]byte, error) {
	if r.Scope != "" {
		r.Role += Role(":" + r.Scope)
	}
	return json.Marshal(storedRecord(r))
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (r *Record) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, (*storedRecord)(r))
	if role, scope, _ := strings.Cut(string(r.Role), ":"); scope != "" {
		r.Role = Role(role)
		r.Scope = Scope(scope)
	}
	return err
}

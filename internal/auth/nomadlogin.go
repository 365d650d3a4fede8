package auth

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// NomadLogin configures which Nomad ACL tokens can authenticate, and which role they get. Without mappings, all Nomad
// tokens are rejected.
type NomadLogin struct {
	// CacheTTL is how long an agent caches the result of looking up a token in Nomad.
	CacheTTL time.Duration
	// Mappings are tried in order, and the first match applies.
	Mappings []Mapping
}

// Mapping grants a role to Nomad tokens. Exactly one of NomadPolicy, NomadRole and Management is set.
type Mapping struct {
	NomadPolicy, NomadRole string
	Management             bool

	Role   Role
	Tenant string
	Scope  Scope
}

// NomadIdentity describes an ACL token, as reported by Nomad.
type NomadIdentity struct {
	Accessor, Name string
	Management     bool
	// Policies lists the token's policies that exist in Nomad, whether attached directly or through Roles.
	Policies, Roles []string
	// Expires is in Unix milliseconds, or 0 if the token does not expire.
	Expires int64
}

// ErrUnmapped is the error for a valid Nomad token that no mapping matches.
var ErrUnmapped = errors.New("the Nomad token has no access to gangd: ask an operator to map one of its policies or roles in nomad_login")

const (
	nomadIDPrefix = "nomad:"
	// maxNomadName limits a token's name, in characters. Every gang stores it as its submitter.
	maxNomadName = 128
)

var nomadSecretPattern = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// IsNomadSecret reports whether text has the form of an ACL token's secret ID. It is false for workload identities.
func IsNomadSecret(text string) bool { return nomadSecretPattern.MatchString(text) }

// FromNomad reports whether the token was derived from a Nomad ACL token.
func (t Token) FromNomad() bool { return strings.HasPrefix(t.ID, nomadIDPrefix) }

// Token returns the gangd token for a Nomad identity. If the error is ErrUnmapped, the token has only its ID and
// name, for the audit log.
func (l NomadLogin) Token(identity NomadIdentity) (Token, error) {
	name := slices.DeleteFunc([]rune(identity.Name), func(r rune) bool { return !unicode.IsPrint(r) })
	token := Token{ID: nomadIDPrefix + identity.Accessor, Name: string(name[:min(len(name), maxNomadName)]), Expires: identity.Expires}
	for _, m := range l.Mappings {
		if m.matches(identity) {
			token.Role = m.Role
			token.Tenant = m.Tenant
			token.Scope = m.Scope
			return token, nil
		}
	}
	return token, ErrUnmapped
}

func (m Mapping) matches(identity NomadIdentity) bool {
	if m.Management || identity.Management {
		return m.Management == identity.Management
	}
	if m.NomadPolicy != "" {
		return slices.Contains(identity.Policies, m.NomadPolicy)
	}
	return slices.Contains(identity.Roles, m.NomadRole)
}

package auth

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// NomadLogin says which Nomad ACL tokens authenticate, and as what. Without mappings, none does.
type NomadLogin struct {
	// CacheTTL is how long an agent relies on Nomad's answer about a token.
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

// NomadIdentity is what Nomad says about an ACL token.
type NomadIdentity struct {
	Accessor, Name string
	Management     bool
	// Policies are those that exist, whether attached directly or through Roles.
	Policies, Roles []string
	// Expires is in Unix milliseconds, or 0.
	Expires int64
}

// ErrUnmapped is the error for a valid Nomad token that no mapping matches.
var ErrUnmapped = errors.New("the Nomad token has no access to gangd: ask an operator to map one of its policies or roles in nomad_login")

const (
	nomadIDPrefix = "nomad:"
	// maxNomadName limits a token's name, in characters. Every gang stores it as its submitter.
	maxNomadName = 128
)

var nomadSecretRule = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// IsNomadSecret reports whether text has the form of an ACL token's secret ID. Workload identities do not.
func IsNomadSecret(text string) bool { return nomadSecretRule.MatchString(text) }

// FromNomad reports whether the token stands for a Nomad ACL token.
func (t Token) FromNomad() bool { return strings.HasPrefix(t.ID, nomadIDPrefix) }

// Token maps an identity. With ErrUnmapped, the token has only its ID and name, for the audit log.
func (l NomadLogin) Token(who NomadIdentity) (Token, error) {
	name := slices.DeleteFunc([]rune(who.Name), func(r rune) bool { return !unicode.IsPrint(r) })
	token := Token{ID: nomadIDPrefix + who.Accessor, Name: string(name[:min(len(name), maxNomadName)]), Expires: who.Expires}
	for _, m := range l.Mappings {
		if m.matches(who) {
			token.Role = m.Role
			token.Tenant = m.Tenant
			token.Scope = m.Scope
			return token, nil
		}
	}
	return token, ErrUnmapped
}

func (m Mapping) matches(who NomadIdentity) bool {
	if m.Management || who.Management {
		return m.Management == who.Management
	}
	if m.NomadPolicy != "" {
		return slices.Contains(who.Policies, m.NomadPolicy)
	}
	return slices.Contains(who.Roles, m.NomadRole)
}

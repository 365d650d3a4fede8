package nomad

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/auth"
)

// Identify looks up a user's ACL token, authenticating with that token instead of the agent's.
// The error is auth.ErrUnknown if Nomad rejects it, or has ACLs disabled. Older versions of Nomad
// also describe expired tokens, so the caller must check the expiry.
func (c *Client) Identify(ctx context.Context, secret string) (auth.NomadIdentity, error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.AuthToken = secret
	token, _, err := c.api.ACLTokens().Self(opts)
	if err != nil {
		return auth.NomadIdentity{}, identityError(err)
	}
	// Nomad describes anonymous callers, and all callers while ACLs are disabled, with tokens that have no secret.
	if secret == "" || token.SecretID != secret {
		return auth.NomadIdentity{}, auth.ErrUnknown
	}
	identity := auth.NomadIdentity{Accessor: token.AccessorID, Name: token.Name, Management: token.Type == "management"}
	if token.ExpirationTime != nil && !token.ExpirationTime.IsZero() {
		identity.Expires = token.ExpirationTime.UnixMilli()
	}
	if identity.Management {
		return identity, nil
	}
	for _, role := range token.Roles {
		identity.Roles = append(identity.Roles, role.Name)
	}
	// For a client token, Nomad lists exactly the token's own policies. Unlike token.Policies, this list includes the
	// policies of the token's roles, and omits deleted policies.
	policies, _, err := c.api.ACLPolicies().List(opts)
	if err != nil {
		return auth.NomadIdentity{}, identityError(err)
	}
	for _, policy := range policies {
		identity.Policies = append(identity.Policies, policy.Name)
	}
	return identity, nil
}

// identityError returns auth.ErrUnknown if Nomad rejected the token, and otherwise wraps err as a failed lookup.
func identityError(err error) error {
	if response, ok := errors.AsType[api.UnexpectedResponseError](err); ok {
		switch body := response.Body(); {
		case response.StatusCode() == http.StatusForbidden, response.StatusCode() == http.StatusNotFound,
			// These two errors lose their status code when a Nomad agent forwards the request.
			strings.Contains(body, "ACL token expired"), strings.Contains(body, "ACL support disabled"):
			return auth.ErrUnknown
		}
	}
	return fmt.Errorf("look up an ACL token in Nomad: %w", err)
}

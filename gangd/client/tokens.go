package client

import (
	"context"
	"net/http"
	"net/url"
)

// Role determines what a token may do.
type Role string

// Roles.
const (
	RoleOperator Role = "operator" // full access
	RoleViewer   Role = "viewer"   // read-only: metrics, and the state of the cluster and of all gangs
	RoleTenant   Role = "tenant"   // one tenant's gangs, videos and webhooks
	RoleNode     Role = "node"     // the node link only
)

// Scope restricts a tenant token to one API. A token without a scope can use both.
type Scope string

// Scopes.
const (
	ScopeVideos Scope = "videos" // videos, their models, webhooks and usage
	ScopeGangs  Scope = "gangs"  // everything else that a tenant can use
)

// Token describes an access token, without its secret.
type Token struct {
	ID      string `json:"id" jsonschema:"Public identifier, used in logs"`
	Name    string `json:"name,omitempty" jsonschema:"Descriptive name"`
	Role    Role   `json:"role" jsonschema:"Role of the token"`
	Tenant  string `json:"tenant,omitempty" jsonschema:"Tenant of a tenant token"`
	Scope   Scope  `json:"scope,omitempty" jsonschema:"API that a tenant token is restricted to: videos or gangs"`
	Node    string `json:"node,omitempty" jsonschema:"Node that a node token is restricted to"`
	Created int64  `json:"made_ms,omitempty" jsonschema:"Unix milliseconds"`
	Expires int64  `json:"expires_ms,omitempty" jsonschema:"Unix milliseconds; absent if the token never expires"`
}

// Tokens is a list of tokens.
type Tokens struct {
	Tokens []Token `json:"tokens" jsonschema:"The tokens"`
}

// TokenRequest is a token to create.
type TokenRequest struct {
	Name      string `json:"name,omitempty" jsonschema:"Descriptive name"`
	Role      Role   `json:"role" jsonschema:"Role of the token"`
	Tenant    string `json:"tenant,omitempty" jsonschema:"Required for the tenant role"`
	Scope     Scope  `json:"scope,omitempty" jsonschema:"Restricts a tenant token to one API: videos or gangs. Default: both"`
	Node      string `json:"node,omitempty" jsonschema:"Restricts a node token to this Nomad node name or ID"`
	TTLMillis int64  `json:"ttl_ms,omitempty" jsonschema:"Lifetime. Default: no expiry"`
}

// CreatedToken is a new token with its secret.
type CreatedToken struct {
	Token
	Secret string `json:"secret" jsonschema:"Cannot be retrieved later"`
}

// Tokens lists the tokens. Like the calls that change them, it requires an
// operator token.
func (c *Client) Tokens(ctx context.Context) (Tokens, error) {
	return call[Tokens](ctx, c, http.MethodGet, "/v1/tokens", nil)
}

// CreateToken creates a token.
func (c *Client) CreateToken(ctx context.Context, req TokenRequest) (CreatedToken, error) {
	return call[CreatedToken](ctx, c, http.MethodPost, "/v1/tokens", req)
}

// RevokeToken revokes a token, and returns the remaining ones.
func (c *Client) RevokeToken(ctx context.Context, id string) (Tokens, error) {
	return call[Tokens](ctx, c, http.MethodDelete, "/v1/tokens/"+url.PathEscape(id), nil)
}

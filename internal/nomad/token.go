package nomad

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/internal/auth"
)

// Token returns a description of the client's own ACL token. Reading it needs no permission.
func (c *Client) Token(ctx context.Context) (auth.Credential, error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	token, _, err := c.api.ACLTokens().Self(opts)
	if err != nil {
		return auth.Credential{}, fmt.Errorf("read the agent's Nomad token: %w", err)
	}
	out := auth.Credential{Kind: auth.NomadToken, Name: token.AccessorID}
	if token.ExpirationTime != nil && !token.ExpirationTime.IsZero() {
		out.From = token.CreateTime.UnixMilli()
		out.Until = token.ExpirationTime.UnixMilli()
	}
	return out, nil
}

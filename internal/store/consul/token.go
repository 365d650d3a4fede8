package consul

import (
	"context"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/auth"
)

// Token describes the ACL token in use. Reading it needs no permission.
func (s *Store) Token(ctx context.Context) (auth.Credential, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	token, _, err := s.client.ACL().TokenReadSelf(new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return auth.Credential{}, fmt.Errorf("read the agent's Consul token: %w", err)
	}
	c := auth.Credential{Kind: auth.ConsulToken, Name: token.AccessorID}
	if token.ExpirationTime != nil {
		c.From = token.CreateTime.UnixMilli()
		c.Until = token.ExpirationTime.UnixMilli()
	}
	return c, nil
}

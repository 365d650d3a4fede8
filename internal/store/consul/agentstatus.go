package consul

import (
	"context"
	"fmt"

	"github.com/hashicorp/consul/api"
)

// StatusPrefix holds one key per agent. No decision depends on these keys, so followers
// write them too, outside any term.
const StatusPrefix = "agents/"

// PutStatus stores this agent's status.
func (s *Store) PutStatus(ctx context.Context, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pair := &api.KVPair{Key: s.prefix + StatusPrefix + s.identity.Name, Value: value}
	if _, err := s.client.KV().Put(pair, new(api.WriteOptions).WithContext(ctx)); err != nil {
		return fmt.Errorf("write %s to Consul: %w", pair.Key, err)
	}
	return nil
}

// DeleteStatus removes an agent's status.
func (s *Store) DeleteStatus(ctx context.Context, agent string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := s.prefix + StatusPrefix + agent
	if _, err := s.client.KV().Delete(key, new(api.WriteOptions).WithContext(ctx)); err != nil {
		return fmt.Errorf("delete %s from Consul: %w", key, err)
	}
	return nil
}

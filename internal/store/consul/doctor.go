package consul

import (
	"context"
	"fmt"

	"github.com/hashicorp/consul/api"
)

// doctorKey is written and deleted in one transaction, so it is never visible.
const doctorKey = "doctor"

// TryLeading checks that the token has the permissions that a leader needs, by creating a session and writing a key.
// It leaves nothing behind. An error explains why no agent with this token can lead.
func (s *Store) TryLeading(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	entry := &api.SessionEntry{Name: "gangd doctor", LockDelay: lockDelay, TTL: "10s"}
	id, _, err := s.client.Session().Create(entry, new(api.WriteOptions).WithContext(ctx))
	if err != nil {
		return fmt.Errorf("create a session in Consul: %w", err)
	}
	if _, err := s.client.Session().Destroy(id, new(api.WriteOptions).WithContext(ctx)); err != nil {
		return fmt.Errorf("destroy a session in Consul: %w", err)
	}
	response, err := s.transact(ctx, api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVSet, Key: s.prefix + doctorKey, Value: []byte("{}")}},
		{KV: &api.KVTxnOp{Verb: api.KVDelete, Key: s.prefix + doctorKey}},
	})
	if err == nil && len(response.Errors) > 0 {
		err = fmt.Errorf("rejected: %s", response.Errors[0].What)
	}
	if err != nil {
		return fmt.Errorf("write %s to Consul: %w", s.prefix+doctorKey, err)
	}
	return nil
}

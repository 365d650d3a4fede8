package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// Owners implements Scheduler.
func (s *fakeScheduler) Owners(_ context.Context, of map[gang.ID]bool) (map[gang.ID]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[gang.ID]string)
	for _, g := range s.gangs {
		if of[g.ID] {
			out[g.ID] = g.Tenant
		}
	}
	return out, s.fail
}

// Tokens implements Scheduler.
func (s *fakeScheduler) Tokens(context.Context) ([]auth.Token, error) {
	return append([]auth.Token{}, s.tokens...), s.fail
}

// CreateToken implements Scheduler.
func (s *fakeScheduler) CreateToken(_ context.Context, t auth.Token) (auth.Token, string, error) {
	record, secret := auth.New(t, [auth.RandomBytes]byte{byte(len(s.tokens))})
	s.tokens = append(s.tokens, record.Token)
	return record.Token, secret, s.fail
}

// RevokeToken implements Scheduler.
func (s *fakeScheduler) RevokeToken(_ context.Context, id string) error {
	left := slices.DeleteFunc(slices.Clone(s.tokens), func(t auth.Token) bool { return t.ID == id })
	if len(left) == len(s.tokens) {
		return fmt.Errorf("revoke %s: %w", id, auth.ErrNoToken)
	}
	s.tokens = left
	return s.fail
}

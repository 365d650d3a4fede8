// Package tokenstore creates, revokes and expires tokens on the leader. Requests
// are authenticated by package auth/tokens.
package tokenstore

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// MaxTokens limits the number of valid tokens.
const MaxTokens = 10_000

// Store holds the tokens that are neither revoked nor expired.
type Store struct {
	tokens *writeset.Table[auth.Record]
	// nextExpiry is a lower bound on the earliest expiry, in Unix milliseconds,
	// so that Expire rarely scans. It is 0 if no token expires.
	nextExpiry int64
}

// New returns an empty store.
func New(writes *writeset.Set) *Store {
	return &Store{tokens: writeset.NewTable[auth.Record](writes, writeset.Token, auth.Key)}
}

// Restore loads stored tokens.
func (s *Store) Restore(records []*auth.Record) {
	for _, r := range records {
		s.tokens.Load(r.ID, *r)
		s.trackExpiry(r.Expires)
	}
}

// Create validates and stores a new token.
func (s *Store) Create(r auth.Record, now time.Time) error {
	if err := s.validate(r, now); err != nil {
		return fmt.Errorf("create token: %w", err)
	}
	s.tokens.Put(r.ID, r)
	s.trackExpiry(r.Expires)
	return nil
}

func (s *Store) validate(r auth.Record, now time.Time) error {
	if err := r.Validate(); err != nil {
		return err
	}
	switch _, taken := s.tokens.Get(r.ID); {
	case r.Expired(now):
		return gang.RefuseField("expires_ms", "the expiry time is in the past")
	case s.tokens.Len() >= MaxTokens:
		return gang.Refuse("the limit of %d tokens is reached; revoke unused tokens", MaxTokens)
	case taken: // IDs are random, so a retry succeeds
		return fmt.Errorf("ID %s is already in use: %w", r.ID, gang.ErrNotNow)
	}
	return nil
}

// Revoke deletes a token. The error wraps auth.ErrNoToken.
func (s *Store) Revoke(id string) error {
	if !s.tokens.Delete(id) {
		return fmt.Errorf("revoke token %q: %w", id, auth.ErrNoToken)
	}
	return nil
}

// Expire deletes expired tokens, which agents already reject.
func (s *Store) Expire(now time.Time) {
	if s.nextExpiry == 0 || gang.Millis(now) < s.nextExpiry {
		return
	}
	s.nextExpiry = 0
	for id, r := range s.tokens.All() {
		if r.Expired(now) {
			s.tokens.Delete(id)
		} else {
			s.trackExpiry(r.Expires)
		}
	}
}

func (s *Store) trackExpiry(at int64) {
	if at != 0 && (s.nextExpiry == 0 || at < s.nextExpiry) {
		s.nextExpiry = at
	}
}

// List returns the tokens without their salts and hashes.
func (s *Store) List() []auth.Token {
	out := make([]auth.Token, 0, s.tokens.Len())
	for _, r := range s.tokens.All() {
		out = append(out, r.Token)
	}
	return auth.Sorted(out)
}

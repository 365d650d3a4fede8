package leader

import (
	"context"
	"crypto/rand"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator"
)

// Tokens lists the tokens that stand.
func (l *Loop) Tokens(ctx context.Context) ([]auth.Token, error) {
	return ask(ctx, l, coordinator.View.Tokens)
}

// Credentials lists the tokens and node certificates that expire.
func (l *Loop) Credentials(ctx context.Context) ([]auth.Credential, error) {
	return ask(ctx, l, coordinator.View.Credentials)
}

// MakeToken makes a token, durably, and returns it with its secret, which is kept
// nowhere.
func (l *Loop) MakeToken(ctx context.Context, t auth.Token) (made auth.Token, secret string, err error) {
	var random [auth.RandomBytes]byte
	rand.Read(random[:])
	record, secret := auth.New(t, random)
	if _, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.TokenRequest{Record: record, Reply: reply} }); err != nil {
		return auth.Token{}, "", err
	}
	return record.Token, secret, nil
}

// RevokeToken ends a token's rights.
func (l *Loop) RevokeToken(ctx context.Context, id string) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.TokenGoneRequest{ID: id, Reply: reply} })
	return err
}

package tokens

import (
	"context"
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/gangd/gangd/internal/auth"
)

// NomadGate accepts mapped Nomad ACL tokens in addition to the tokens of its Gate. It is used only for HTTP.
type NomadGate struct {
	gate  *Gate
	login func() auth.NomadLogin
	cache *nomadCache
	// secrets maps token IDs to secrets, so that WatchToken can verify a token again.
	secrets *lru.Cache[string, string]
}

// WithNomad returns a gate that also accepts Nomad tokens. login returns the current configuration, so that a reload
// takes effect immediately.
func (g *Gate) WithNomad(identify Identify, login func() auth.NomadLogin) *NomadGate {
	return &NomadGate{gate: g, login: login, cache: newNomadCache(identify, g.now, g.log), secrets: newLRU[string]()}
}

// Authenticate is like Gate.Authenticate. Its error may also wrap auth.ErrUnmapped or gang.ErrOverloaded, and wraps
// gang.ErrNotNow while Nomad is unreachable.
func (n *NomadGate) Authenticate(ctx context.Context, secret string) (auth.Token, error) {
	token, err := n.gate.Authenticate(ctx, secret)
	if !errors.Is(err, auth.ErrUnknown) || !auth.IsNomadSecret(secret) {
		return token, err
	}
	token, err = n.verify(secret)
	if err == nil {
		n.secrets.Add(token.ID, secret)
	}
	return token, err
}

func (n *NomadGate) verify(secret string) (auth.Token, error) {
	login := n.login()
	if len(login.Mappings) == 0 {
		return auth.Token{}, auth.ErrUnknown
	}
	identity, err := n.cache.get(secret, login.CacheTTL)
	if err != nil {
		return auth.Token{}, err
	}
	token, err := login.Token(identity)
	if token.Expired(n.gate.now()) {
		return auth.Token{}, auth.ErrUnknown
	}
	return token, err
}

// WatchToken is like Gate.WatchToken. For a Nomad token, the context also ends if the token's rights change or cannot
// be verified.
func (n *NomadGate) WatchToken(ctx context.Context, token auth.Token) (watched context.Context, release func()) {
	if !token.FromNomad() {
		return n.gate.WatchToken(ctx, token)
	}
	ctx, end := context.WithCancelCause(ctx)
	secret, known := n.secrets.Get(token.ID)
	go func() {
		defer end(ErrRevoked)
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for known {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if current, err := n.verify(secret); err != nil || current != token {
				return
			}
		}
	}()
	return ctx, func() { end(nil) }
}

package tokens

import (
	"context"
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/gangd/gangd/internal/auth"
)

// NomadGate accepts mapped Nomad ACL tokens as well as those of its Gate. It is only for HTTP.
type NomadGate struct {
	own   *Gate
	login func() auth.NomadLogin
	cache *nomadCache
	// secrets, by token ID, let Stay verify a token again.
	secrets *lru.Cache[string, string]
}

// WithNomad extends the gate. login returns the configuration in force, so a reload applies at once.
func (g *Gate) WithNomad(identify Identify, login func() auth.NomadLogin) *NomadGate {
	return &NomadGate{own: g, login: login, cache: newNomadCache(identify, g.now, g.log), secrets: newLRU[string]()}
}

// Enter is like Gate.Enter. Its error may also wrap auth.ErrUnmapped or gang.ErrOverloaded, and wraps
// gang.ErrNotNow while Nomad is unreachable.
func (n *NomadGate) Enter(ctx context.Context, secret string) (auth.Token, error) {
	token, err := n.own.Enter(ctx, secret)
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
	who, err := n.cache.get(secret, login.CacheTTL)
	if err != nil {
		return auth.Token{}, err
	}
	token, err := login.Token(who)
	if token.Expired(n.own.now()) {
		return auth.Token{}, auth.ErrUnknown
	}
	return token, err
}

// Stay is like Gate.Stay. For a Nomad token, the context also ends if the token's rights change or
// cannot be verified.
func (n *NomadGate) Stay(ctx context.Context, token auth.Token) (staying context.Context, leave func()) {
	if !token.FromNomad() {
		return n.own.Stay(ctx, token)
	}
	ctx, end := context.WithCancelCause(ctx)
	secret, known := n.secrets.Get(token.ID)
	go func() {
		defer end(ErrRevoked)
		tick := time.NewTicker(lookEvery)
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

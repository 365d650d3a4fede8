package tokens

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// Limits of one agent's lookups in Nomad.
const (
	maxCached = 4096
	// maxLookups limits the concurrent lookups of previously valid tokens. New secrets, which have not been valid
	// before, have a separate limit of the same size.
	maxLookups = 8
	// Lookups of new secrets are also limited in rate, because anyone can send them.
	newSecretsPerSecond, newSecretsBurst = 20, 100
	lookupTimeout                        = 3 * time.Second
	// failureTTL is how long a rejection or a failed lookup is cached.
	failureTTL = time.Second
)

var (
	errNomadUnavailable = fmt.Errorf("cannot verify the token because Nomad did not answer: %w", gang.ErrNotNow)
	errTooManySecrets   = fmt.Errorf("this agent verifies at most %d new Nomad tokens per second: %w", newSecretsPerSecond, gang.ErrOverloaded)
)

// Identify looks up a secret in Nomad. Its error wraps auth.ErrUnknown if Nomad rejects the secret.
type Identify func(ctx context.Context, secret string) (auth.NomadIdentity, error)

// lookup is the result of a call to Identify, and the time at which the call started.
type lookup struct {
	identity auth.NomadIdentity
	err      error
	at       time.Time
}

// nomadCache caches and limits lookups. Valid tokens have their own cache and their own slots, so
// that a flood of wrong secrets cannot lock out users who are logged in.
type nomadCache struct {
	identify Identify
	log      hclog.Logger
	now      func() time.Time

	valid, failed        *lru.Cache[string, lookup] // keyed by the secret's hash
	validSlots, newSlots *semaphore.Weighted
	newSecrets           *rate.Limiter
	flights              singleflight.Group
	warnings             rate.Sometimes
}

func newNomadCache(identify Identify, now func() time.Time, log hclog.Logger) *nomadCache {
	return &nomadCache{
		identify: identify, now: now, log: log, valid: newLRU[lookup](), failed: newLRU[lookup](),
		validSlots: semaphore.NewWeighted(maxLookups), newSlots: semaphore.NewWeighted(maxLookups),
		newSecrets: rate.NewLimiter(newSecretsPerSecond, newSecretsBurst), warnings: rate.Sometimes{Interval: time.Minute},
	}
}

func newLRU[V any]() *lru.Cache[string, V] {
	cache, _ := lru.New[string, V](maxCached) // fails only for a size below 1
	return cache
}

// get returns an identity that Nomad confirmed within ttl. It blocks for at most lookupTimeout.
func (c *nomadCache) get(secret string, ttl time.Duration) (auth.NomadIdentity, error) {
	hash := sha256.Sum256([]byte(secret))
	key := string(hash[:])
	identity, err, _ := c.flights.Do(key, func() (any, error) {
		last, wasValid := c.valid.Get(key)
		if wasValid && c.now().Sub(last.at) < ttl {
			return last.identity, nil
		}
		if failure, found := c.failed.Get(key); found && c.now().Sub(failure.at) < failureTTL {
			return failure.identity, failure.err
		}
		switch {
		case wasValid:
			return c.refresh(key, secret, c.validSlots)
		case c.newSecrets.AllowN(c.now(), 1):
			return c.refresh(key, secret, c.newSlots)
		}
		return auth.NomadIdentity{}, errTooManySecrets
	})
	return identity.(auth.NomadIdentity), err
}

func (c *nomadCache) refresh(key, secret string, slots *semaphore.Weighted) (identity auth.NomadIdentity, err error) {
	// Several requests share the lookup, so it must not use the context of any one of them.
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	started := c.now()
	err = slots.Acquire(ctx, 1)
	if err == nil {
		defer slots.Release(1)
		identity, err = c.identify(ctx, secret)
	}
	switch {
	case err == nil:
		c.valid.Add(key, lookup{identity: identity, at: started})
		return identity, nil
	case errors.Is(err, auth.ErrUnknown):
		c.valid.Remove(key)
	default:
		c.warnings.Do(func() { c.log.Warn("failed to verify a Nomad token", "error", err) })
		err = errNomadUnavailable // the caller is not authenticated, so it gets no details
	}
	c.failed.Add(key, lookup{err: err, at: c.now()})
	return auth.NomadIdentity{}, err
}

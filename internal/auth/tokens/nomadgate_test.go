package tokens

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

const loginTTL = 15 * time.Second

func nomadSecret(n int) string { return fmt.Sprintf("00000000-0000-0000-0000-%012d", n) }

// fakeNomad knows one token, whose secret is nomadSecret(0).
type fakeNomad struct {
	mu       sync.Mutex
	login    auth.NomadLogin
	identity auth.NomadIdentity
	err      error
	lookups  int
}

func (f *fakeNomad) change(do func(*fakeNomad)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do(f)
}

func newNomadGate(t *testing.T) (*NomadGate, *fakeNomad) {
	f := &fakeNomad{
		identity: auth.NomadIdentity{Accessor: "a1", Name: "sso\n-user", Policies: []string{"ml"}},
		login: auth.NomadLogin{CacheTTL: loginTTL, Mappings: []auth.Mapping{
			{NomadRole: "sre", Role: auth.Operator}, {NomadPolicy: "ml", Role: auth.Tenant, Tenant: "acme", Scope: auth.ScopeGangs},
		}},
	}
	g := newGate(t)
	g.now = time.Now
	identify := func(_ context.Context, secret string) (identity auth.NomadIdentity, err error) {
		f.change(func(f *fakeNomad) {
			f.lookups++
			identity = f.identity
			err = f.err
		})
		if secret != nomadSecret(0) {
			return auth.NomadIdentity{}, auth.ErrUnknown
		}
		return identity, err
	}
	return g.WithNomad(identify, func() (login auth.NomadLogin) {
		f.change(func(f *fakeNomad) { login = f.login })
		return login
	}), f
}

func TestNomadGate_ChangesApplyWithinTheTTL(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeNomad)
		within time.Duration
		err    error
		role   auth.Role
	}{
		"revoked":          {func(f *fakeNomad) { f.err = auth.ErrUnknown }, loginTTL, auth.ErrUnknown, ""},
		"expired":          {func(f *fakeNomad) { f.identity.Expires = 1 }, loginTTL, auth.ErrUnknown, ""},
		"policy removed":   {func(f *fakeNomad) { f.identity.Policies = nil }, loginTTL, auth.ErrUnmapped, ""},
		"management":       {func(f *fakeNomad) { f.identity.Management = true }, loginTTL, auth.ErrUnmapped, ""},
		"earlier mapping":  {func(f *fakeNomad) { f.identity.Roles = []string{"sre"} }, loginTTL, nil, auth.Operator},
		"Nomad is down":    {func(f *fakeNomad) { f.err = errors.New("connection refused") }, loginTTL, gang.ErrNotNow, ""},
		"mappings removed": {func(f *fakeNomad) { f.login.Mappings = nil }, 0, auth.ErrUnknown, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, nomad := newNomadGate(t)
				token, err := g.Authenticate(t.Context(), nomadSecret(0))
				if want := (auth.Token{ID: "nomad:a1", Name: "sso-user", Role: auth.Tenant, Tenant: "acme", Scope: auth.ScopeGangs}); err != nil || token != want {
					t.Fatalf("got %+v, %v", token, err)
				}
				stream, release := g.WatchToken(t.Context(), token)
				defer release()
				nomad.change(c.change)
				started := time.Now()
				<-stream.Done()
				if took := time.Since(started); took < c.within || took > c.within+pollInterval {
					t.Errorf("the stream ended after %s, want %s", took, c.within)
				}
				if token, err := g.Authenticate(t.Context(), nomadSecret(0)); !errors.Is(err, c.err) || token.Role != c.role {
					t.Errorf("got %+v, %v; want role %q, %v", token, err, c.role, c.err)
				}
				if nomad.lookups > 2 {
					t.Errorf("too many lookups in Nomad: %d", nomad.lookups)
				}
			})
		})
	}
}

func TestNomadGate_WrongSecretsNeitherFloodNomadNorLockUsersOut(t *testing.T) {
	g, nomad := newNomadGate(t)
	now := noon
	g.cache.now = func() time.Time { return now }
	if _, err := g.Authenticate(t.Context(), nomadSecret(0)); err != nil {
		t.Fatal(err)
	}
	now = now.Add(loginTTL)
	for n := range 2 * maxCached {
		want := auth.ErrUnknown
		if n >= newSecretsBurst {
			want = gang.ErrOverloaded
		}
		if _, err := g.Authenticate(t.Context(), nomadSecret(n+1)); !errors.Is(err, want) {
			t.Fatalf("secret %d: got %v, want %v", n, err, want)
		}
	}
	if _, err := g.Authenticate(t.Context(), nomadSecret(0)); err != nil || nomad.lookups != 2+newSecretsBurst {
		t.Errorf("got %v after %d lookups", err, nomad.lookups)
	}
}

func TestNomadGate_OtherSecretsNeverReachNomad(t *testing.T) {
	g, nomad := newNomadGate(t)
	for secret, want := range map[string]error{operatorSecret: nil, "": auth.ErrMissing, "anonymous": auth.ErrUnknown, "eyJhbGciOiJSUzI1NiJ9.e30.c2ln": auth.ErrUnknown} {
		if _, err := g.Authenticate(t.Context(), secret); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", secret, err, want)
		}
	}
	if _, err := g.gate.Authenticate(t.Context(), nomadSecret(0)); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("the link's gate returned %v for a Nomad token, want ErrUnknown", err)
	}
	if nomad.lookups > 0 {
		t.Errorf("too many lookups in Nomad: %d", nomad.lookups)
	}
}

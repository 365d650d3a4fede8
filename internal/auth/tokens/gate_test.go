package tokens

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

const testTimeout = 20 * time.Second

var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// operatorSecret is the initial content of the operator token file.
var operatorSecret = strings.Repeat("a1", 32)

func writeFile(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil { // regardless of the umask
		t.Fatal(err)
	}
}

func newGate(t *testing.T) *Gate {
	t.Helper()
	path := filepath.Join(t.TempDir(), "operator.token")
	writeFile(t, path, operatorSecret+"\n", 0o600)
	g, err := New(path, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	g.now = func() time.Time { return noon }
	return g
}

func newTestToken(token auth.Token) (auth.Record, string) {
	return auth.New(token, [auth.RandomBytes]byte{1, 2, 3})
}

func TestReadSecret_RejectsFilesThatOthersCanRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		want string
	}{
		"readable by all":       {operatorSecret, 0o644, "chmod 600 " + path},
		"readable by the group": {operatorSecret, 0o640, "chmod 600 " + path},
		"short":                 {"secret", 0o600, "at least 32"},
		"empty":                 {"", 0o600, "at least 32"},
		"two words":             {operatorSecret + " " + operatorSecret, 0o600, "one word"},
		"too long":              {strings.Repeat(operatorSecret, 100), 0o600, "1024 bytes"},
	} {
		writeFile(t, path, c.text, c.mode)
		if _, err := New(path, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), operatorSecret) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestGate_Authenticate(t *testing.T) {
	g := newGate(t)
	if identity, err := g.Authenticate(t.Context(), operatorSecret); err != nil || identity.Role != auth.Operator {
		t.Errorf("Authenticate with the operator file's secret = %+v, %v; want an operator", identity, err)
	}
	record, secret := newTestToken(auth.Token{Role: auth.Tenant, Tenant: "acme"})
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so that Authenticate does not wait
	if _, err := g.Authenticate(ended, secret); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("Authenticate before the tokens are loaded = %v, want ErrNotNow", err)
	}
	g.Set([]auth.Record{record})
	if identity, err := g.Authenticate(t.Context(), secret); err != nil || identity != record.Token {
		t.Errorf("Authenticate with a tenant's secret = %+v, %v; want its token", identity, err)
	}
	for secret, want := range map[string]error{"": auth.ErrMissing, operatorSecret[1:]: auth.ErrUnknown, operatorSecret + "0": auth.ErrUnknown, record.ID: auth.ErrUnknown} {
		if _, err := g.Authenticate(t.Context(), secret); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", secret, err, want)
		}
	}
}

// A token is usable as soon as the leader has returned it, even though this agent receives it slightly later.
func TestGate_WaitsForANewToken(t *testing.T) {
	g := newGate(t)
	g.Set(nil)
	record, secret := newTestToken(auth.Token{Role: auth.Operator})
	authenticated := make(chan error, 1)
	go func() {
		_, err := g.Authenticate(t.Context(), secret)
		authenticated <- err
	}()
	g.Set([]auth.Record{record})
	select {
	case err := <-authenticated:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testTimeout):
		t.Error("Authenticate still waits after the token has arrived")
	}
}

// Response times must not reveal which token IDs exist.
func TestGate_DelaysWrongAndUnknownTokensEqually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(t)
		record, secret := newTestToken(auth.Token{Role: auth.Operator})
		g.Set([]auth.Record{record})
		wrong := secret[:len(secret)-1] + "v"
		for name, secret := range map[string]string{"wrong": wrong, "unknown": strings.Replace(wrong, record.ID, "00000000", 1)} {
			started := time.Now()
			if _, err := g.Authenticate(t.Context(), secret); !errors.Is(err, auth.ErrUnknown) || time.Since(started) != propagationTimeout {
				t.Errorf("%s: %v after %s", name, err, time.Since(started))
			}
		}
	})
}

func awaitCause(t *testing.T, ctx context.Context) error {
	t.Helper()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(testTimeout):
		t.Fatal("the session was not canceled")
		return nil
	}
}

func TestGate_CancelsSessionsOfInvalidTokens(t *testing.T) {
	g := newGate(t)
	record, secret := newTestToken(auth.Token{Role: auth.Tenant, Tenant: "acme", Expires: gang.Millis(noon.Add(time.Second))})
	g.Set([]auth.Record{record})
	identity, err := g.Authenticate(t.Context(), secret)
	if err != nil {
		t.Fatal(err)
	}
	revoked, _ := g.WatchToken(t.Context(), identity)
	g.cancelInvalidSessions()
	if revoked.Err() != nil {
		t.Fatal("the session ended while its token was valid")
	}
	g.Set(nil)
	if err := awaitCause(t, revoked); !errors.Is(err, ErrRevoked) {
		t.Errorf("cause after the token was revoked = %v, want ErrRevoked", err)
	}
	if late, _ := g.WatchToken(t.Context(), identity); !errors.Is(awaitCause(t, late), ErrRevoked) {
		t.Error("a session started with a revoked token")
	}

	g.Set([]auth.Record{record})
	expired, _ := g.WatchToken(t.Context(), identity)
	released, release := g.WatchToken(t.Context(), identity)
	release()
	g.now = func() time.Time { return noon.Add(time.Second) }
	g.cancelInvalidSessions()
	if err := awaitCause(t, expired); !errors.Is(err, ErrRevoked) {
		t.Errorf("cause after the token expired = %v, want ErrRevoked", err)
	}
	if errors.Is(awaitCause(t, released), ErrRevoked) || len(g.sessions) > 0 {
		t.Errorf("a released session was revoked, or sessions remain (%d)", len(g.sessions))
	}
}

// The bootstrap operator token is rotated by overwriting its file on each agent. An invalid file is ignored.
func TestGate_ReloadsTheOperatorTokenFile(t *testing.T) {
	g := newGate(t)
	identity, err := g.Authenticate(t.Context(), operatorSecret)
	if err != nil {
		t.Fatal(err)
	}
	sessionCtx, _ := g.WatchToken(t.Context(), identity)
	writeFile(t, g.path, "short", 0o600)
	if errText := g.readOperator(); errText == "" {
		t.Error("a short token was accepted")
	}
	g.cancelInvalidSessions()
	if _, err := g.Authenticate(t.Context(), operatorSecret); err != nil || sessionCtx.Err() != nil {
		t.Errorf("an invalid file locks the operator out: %v", err)
	}
	next := strings.Repeat("b2", 32)
	writeFile(t, g.path, next, 0o600)
	if errText := g.readOperator(); errText != "" {
		t.Error(errText)
	}
	g.cancelInvalidSessions()
	if _, err := g.Authenticate(t.Context(), next); err != nil || !errors.Is(awaitCause(t, sessionCtx), ErrRevoked) {
		t.Errorf("Authenticate with the new token = %v, old session's error = %v; want success and a revoked session", err, sessionCtx.Err())
	}
	if _, err := g.Authenticate(t.Context(), operatorSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("Authenticate with the old token = %v, want ErrUnknown", err)
	}
}

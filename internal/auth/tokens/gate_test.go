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

func write(t *testing.T, path, text string, mode os.FileMode) {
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
	write(t, path, operatorSecret+"\n", 0o600)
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
		"a whole book":          {strings.Repeat(operatorSecret, 100), 0o600, "1024 bytes"},
	} {
		write(t, path, c.text, c.mode)
		if _, err := New(path, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), operatorSecret) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestGate_Authenticate(t *testing.T) {
	g := newGate(t)
	if identity, err := g.Authenticate(t.Context(), operatorSecret); err != nil || identity.Role != auth.Operator {
		t.Errorf("the first operator: %+v, %v", identity, err)
	}
	record, secret := newTestToken(auth.Token{Role: auth.Tenant, Tenant: "acme"})
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so that Authenticate does not wait
	if _, err := g.Authenticate(ended, secret); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("before the tokens are known: %v", err)
	}
	g.Set([]auth.Record{record})
	if identity, err := g.Authenticate(t.Context(), secret); err != nil || identity != record.Token {
		t.Errorf("a tenant: %+v, %v", identity, err)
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
		t.Error("it waits still")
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
		t.Fatal("it goes on")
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
		t.Fatal("it ended while the token stands")
	}
	g.Set(nil)
	if err := awaitCause(t, revoked); !errors.Is(err, ErrRevoked) {
		t.Errorf("after it was revoked: %v", err)
	}
	if late, _ := g.WatchToken(t.Context(), identity); !errors.Is(awaitCause(t, late), ErrRevoked) {
		t.Error("it begins after it was revoked")
	}

	g.Set([]auth.Record{record})
	expired, _ := g.WatchToken(t.Context(), identity)
	released, release := g.WatchToken(t.Context(), identity)
	release()
	g.now = func() time.Time { return noon.Add(time.Second) }
	g.cancelInvalidSessions()
	if err := awaitCause(t, expired); !errors.Is(err, ErrRevoked) {
		t.Errorf("after it has expired: %v", err)
	}
	if errors.Is(awaitCause(t, released), ErrRevoked) || len(g.sessions) > 0 {
		t.Errorf("%d stays are left", len(g.sessions))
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
	write(t, g.path, "short", 0o600)
	if errText := g.readOperator(); errText == "" {
		t.Error("a short token is taken")
	}
	g.cancelInvalidSessions()
	if _, err := g.Authenticate(t.Context(), operatorSecret); err != nil || sessionCtx.Err() != nil {
		t.Errorf("a spoiled file locks the operator out: %v", err)
	}
	next := strings.Repeat("b2", 32)
	write(t, g.path, next, 0o600)
	if errText := g.readOperator(); errText != "" {
		t.Error(errText)
	}
	g.cancelInvalidSessions()
	if _, err := g.Authenticate(t.Context(), next); err != nil || !errors.Is(awaitCause(t, sessionCtx), ErrRevoked) {
		t.Errorf("the new token: %v; what was opened with the old one: %v", err, sessionCtx.Err())
	}
	if _, err := g.Authenticate(t.Context(), operatorSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("the old token: %v", err)
	}
}

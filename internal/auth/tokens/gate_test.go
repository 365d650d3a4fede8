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

const patience = 20 * time.Second

var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// first is what the operator's file holds.
var first = strings.Repeat("a1", 32)

func write(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil { // whatever the umask says
		t.Fatal(err)
	}
}

func newGate(t *testing.T) *Gate {
	t.Helper()
	path := filepath.Join(t.TempDir(), "operator.token")
	write(t, path, first+"\n", 0o600)
	g, err := New(path, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	g.now = func() time.Time { return noon }
	return g
}

func made(token auth.Token) (auth.Record, string) {
	return auth.New(token, [auth.RandomBytes]byte{1, 2, 3})
}

func TestAFileThatOthersCanReadIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		want string
	}{
		"readable by all":       {first, 0o644, "chmod 600 " + path},
		"readable by the group": {first, 0o640, "chmod 600 " + path},
		"short":                 {"secret", 0o600, "at least 32"},
		"empty":                 {"", 0o600, "at least 32"},
		"two words":             {first + " " + first, 0o600, "one word"},
		"a whole book":          {strings.Repeat(first, 100), 0o600, "1024 bytes"},
	} {
		write(t, path, c.text, c.mode)
		if _, err := New(path, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), first) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestWhoIsLetIn(t *testing.T) {
	g := newGate(t)
	if who, err := g.Enter(t.Context(), first); err != nil || who.Role != auth.Operator {
		t.Errorf("the first operator: %+v, %v", who, err)
	}
	record, secret := made(auth.Token{Role: auth.Tenant, Tenant: "acme"})
	ended, cancel := context.WithCancel(t.Context())
	cancel() // nothing is waited for
	if _, err := g.Enter(ended, secret); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("before the tokens are known: %v", err)
	}
	g.Set([]auth.Record{record})
	if who, err := g.Enter(t.Context(), secret); err != nil || who != record.Token {
		t.Errorf("a tenant: %+v, %v", who, err)
	}
	for secret, want := range map[string]error{"": auth.ErrMissing, first[1:]: auth.ErrUnknown, first + "0": auth.ErrUnknown, record.ID: auth.ErrUnknown} {
		if _, err := g.Enter(t.Context(), secret); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", secret, err, want)
		}
	}
}

// A token can be used as soon as the leader has answered with it, though this agent
// hears of it a little later.
func TestATokenIsWaitedFor(t *testing.T) {
	g := newGate(t)
	g.Set(nil)
	record, secret := made(auth.Token{Role: auth.Operator})
	entered := make(chan error, 1)
	go func() {
		_, err := g.Enter(t.Context(), secret)
		entered <- err
	}()
	g.Set([]auth.Record{record})
	select {
	case err := <-entered:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(patience):
		t.Error("it waits still")
	}
}

// Whoever tries secrets does not learn from the time of the answer which IDs there are.
func TestAWrongTokenWaitsAsLongAsAnUnknownOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(t)
		record, secret := made(auth.Token{Role: auth.Operator})
		g.Set([]auth.Record{record})
		wrong := secret[:len(secret)-1] + "v"
		for name, secret := range map[string]string{"wrong": wrong, "unknown": strings.Replace(wrong, record.ID, "00000000", 1)} {
			began := time.Now()
			if _, err := g.Enter(t.Context(), secret); !errors.Is(err, auth.ErrUnknown) || time.Since(began) != newsTime {
				t.Errorf("%s: %v after %s", name, err, time.Since(began))
			}
		}
	})
}

func ended(t *testing.T, ctx context.Context) error {
	t.Helper()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(patience):
		t.Fatal("it goes on")
		return nil
	}
}

func TestWhatWasOpenedEndsWithItsToken(t *testing.T) {
	g := newGate(t)
	record, secret := made(auth.Token{Role: auth.Tenant, Tenant: "acme", Expires: gang.Millis(noon.Add(time.Second))})
	g.Set([]auth.Record{record})
	who, err := g.Enter(t.Context(), secret)
	if err != nil {
		t.Fatal(err)
	}
	revoked, _ := g.Stay(t.Context(), who)
	g.sendAway()
	if revoked.Err() != nil {
		t.Fatal("it ended while the token stands")
	}
	g.Set(nil)
	if err := ended(t, revoked); !errors.Is(err, ErrRevoked) {
		t.Errorf("after it was revoked: %v", err)
	}
	if late, _ := g.Stay(t.Context(), who); !errors.Is(ended(t, late), ErrRevoked) {
		t.Error("it begins after it was revoked")
	}

	g.Set([]auth.Record{record})
	expired, _ := g.Stay(t.Context(), who)
	left, leave := g.Stay(t.Context(), who)
	leave()
	g.now = func() time.Time { return noon.Add(time.Second) }
	g.sendAway()
	if err := ended(t, expired); !errors.Is(err, ErrRevoked) {
		t.Errorf("after it has expired: %v", err)
	}
	if errors.Is(ended(t, left), ErrRevoked) || len(g.stays) > 0 {
		t.Errorf("%d stays are left", len(g.stays))
	}
}

// The first operator's token is changed by writing its file anew, on each agent; a
// file that will not do changes nothing.
func TestTheOperatorsFileIsReadAgain(t *testing.T) {
	g := newGate(t)
	who, err := g.Enter(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	session, _ := g.Stay(t.Context(), who)
	write(t, g.path, "short", 0o600)
	if fault := g.readOperator(); fault == "" {
		t.Error("a short token is taken")
	}
	g.sendAway()
	if _, err := g.Enter(t.Context(), first); err != nil || session.Err() != nil {
		t.Errorf("a spoiled file locks the operator out: %v", err)
	}
	next := strings.Repeat("b2", 32)
	write(t, g.path, next, 0o600)
	if fault := g.readOperator(); fault != "" {
		t.Error(fault)
	}
	g.sendAway()
	if _, err := g.Enter(t.Context(), next); err != nil || !errors.Is(ended(t, session), ErrRevoked) {
		t.Errorf("the new token: %v; what was opened with the old one: %v", err, session.Err())
	}
	if _, err := g.Enter(t.Context(), first); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("the old token: %v", err)
	}
}

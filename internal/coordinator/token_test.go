package coordinator

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/tokenstore"
	"github.com/gangd/gangd/internal/gang"
)

func tokenOf(n byte, t auth.Token) auth.Record {
	record, _ := auth.New(t, [auth.RandomBytes]byte{n})
	return record
}

// Tokens survive a failover. Expired and revoked ones are deleted from Consul.
func TestTokens_SurviveFailover(t *testing.T) {
	w := readyWorld(t, 304, 1, 1)
	now := gang.Millis(w.now)
	short := tokenOf(1, auth.Token{Role: auth.Tenant, Tenant: "acme", Created: now, Expires: now + 60_000})
	long := tokenOf(2, auth.Token{Role: auth.Node, Node: "client-0", Created: now})
	for _, r := range []auth.Record{short, long} {
		if err := w.requestErr(msg.TokenRequest{Record: r, Reply: 901}); err != nil {
			t.Fatal(err)
		}
	}
	w.restart(1)
	w.until(1, "the new leader schedules", func() bool { return w.core.step.Deciding() })
	if all := w.core.tokens.List(); len(all) != 2 || all[0] != long.Token || all[1] != short.Token {
		t.Fatalf("after a failover the tokens are %+v, want both", all)
	}
	startTime := w.now
	w.until(1, "one token expires", func() bool { return len(w.core.tokens.List()) == 1 })
	if left := w.now.Sub(startTime); left > time.Minute+time.Second || w.kv[auth.Key(short.ID)] != nil || w.kv[auth.Key(long.ID)] == nil {
		t.Errorf("after %s Consul has %s and %s", left, w.kv[auth.Key(short.ID)], w.kv[auth.Key(long.ID)])
	}
	if err := w.requestErr(msg.TokenGoneRequest{ID: long.ID, Reply: 901}); err != nil || w.kv[auth.Key(long.ID)] != nil {
		t.Errorf("revoking returned %v, and Consul has %s; want neither", err, w.kv[auth.Key(long.ID)])
	}
	if err := w.requestErr(msg.TokenGoneRequest{ID: long.ID, Reply: 901}); !errors.Is(err, auth.ErrNoToken) {
		t.Errorf("revoking again returned %v, want ErrNoToken", err)
	}
}

func TestTokens_InvalidAreRefused(t *testing.T) {
	w := readyWorld(t, 305, 1, 1)
	now := gang.Millis(w.now)
	refused := new(gang.RefusedError)
	for what, token := range map[string]auth.Token{
		"an unknown role":  {Role: "root"},
		"an expired token": {Role: auth.Operator, Created: 1, Expires: now},
	} {
		if err := w.requestErr(msg.TokenRequest{Record: tokenOf(3, token), Reply: 901}); !errors.As(err, &refused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i := range tokenstore.MaxTokens {
		w.core.tokens.Restore([]*auth.Record{{Token: auth.Token{ID: strconv.Itoa(i)}}})
	}
	if err := w.requestErr(msg.TokenRequest{Record: tokenOf(4, auth.Token{Role: auth.Operator}), Reply: 901}); !errors.As(err, &refused) {
		t.Errorf("a token beyond the limit got %v, want a refusal", err)
	}
}

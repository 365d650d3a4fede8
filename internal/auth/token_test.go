package auth

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// newTestToken creates a token whose random bytes all equal n.
func newTestToken(n byte, t Token) (Record, string) {
	var random [RandomBytes]byte
	copy(random[:], bytes.Repeat([]byte{n}, RandomBytes))
	return New(t, random)
}

// Only the complete secret of a valid token is accepted. Every other secret gets the same error.
func TestCheck_AcceptsOnlyTheExactSecret(t *testing.T) {
	acme, secret := newTestToken(1, Token{Role: Tenant, Tenant: "acme", Expires: gang.Millis(noon)})
	other, otherSecret := newTestToken(2, Token{Role: Operator})
	table := NewTable([]Record{acme, other})
	before := noon.Add(-time.Millisecond)
	if got, err := table.Check(secret, before); err != nil || got != acme.Token {
		t.Fatalf("Check of the correct secret = %+v, %v; want the token", got, err)
	}
	randomPart := secret[strings.LastIndex(secret, "_")+1:]
	for name, c := range map[string]struct {
		secret string
		at     time.Time
	}{
		"empty":                       {"", before},
		"the token's ID":              {acme.ID, before},
		"the raw hash":                {secretPrefix + acme.ID + "_" + string(acme.Hash), before},
		"the encoded hash":            {secretPrefix + acme.ID + "_" + encode(acme.Hash), before},
		"last character missing":      {secret[:len(secret)-1], before},
		"extra character":             {secret + "0", before},
		"wrong last character":        {secret[:len(secret)-1] + "v", before},
		"uppercase":                   {strings.ToUpper(secret), before},
		"trailing newline":            {secret + "\n", before},
		"another token's random part": {secretPrefix + acme.ID + "_" + otherSecret[len(otherSecret)-len(randomPart):], before},
		"unknown ID":                  {secretPrefix + "00000000_" + randomPart, before},
		"expired":                     {secret, noon},
	} {
		if got, err := table.Check(c.secret, c.at); !errors.Is(err, ErrUnknown) || got != (Token{}) {
			t.Errorf("%s: Check = %+v, %v; want ErrUnknown", name, got, err)
		}
	}
}

func TestRecord_OmitsTheSecret(t *testing.T) {
	r, secret := newTestToken(3, Token{Role: Node, Node: "dgx-07"})
	encoded := gang.Encode(r)
	randomPart := strings.TrimPrefix(secret, secretPrefix+r.ID+"_")
	if bytes.Contains(encoded, []byte(randomPart)) || bytes.Contains(encoded, bytes.Repeat([]byte{3}, secretBytes)) {
		t.Errorf("the record %s contains the secret %s", encoded, randomPart)
	}
	decoded, err := Decode(Key(r.ID), encoded)
	if err != nil || !bytes.Equal(decoded.Hash, r.Hash) || decoded.Token != r.Token {
		t.Errorf("Decode = %+v, %v; want the original record", decoded, err)
	}
	if again, _ := newTestToken(4, Token{Role: Node, Node: "dgx-07"}); bytes.Equal(again.Salt, r.Salt) {
		t.Error("two records have the same salt")
	}
}

// A record that is corrupt, or stored under another token's key, authenticates no one.
func TestDecode_RejectsCorruptRecords(t *testing.T) {
	r, _ := newTestToken(5, Token{Role: Operator})
	for name, corrupt := range map[string]func(*Record) string{
		"another token's key":           func(*Record) string { return "tokens/00000000" },
		"no hash":                       func(r *Record) string { r.Hash = nil; return Key(r.ID) },
		"a short salt":                  func(r *Record) string { r.Salt = r.Salt[:3]; return Key(r.ID) },
		"unknown role":                  func(r *Record) string { r.Role = "root"; return Key(r.ID) },
		"tenant token without a tenant": func(r *Record) string { r.Role = Tenant; return Key(r.ID) },
		"a later schema":                func(r *Record) string { r.Version = 2; return Key(r.ID) },
	} {
		corrupted := r
		key := corrupt(&corrupted)
		if got, err := Decode(key, gang.Encode(corrupted)); err == nil {
			t.Errorf("%s: read as %+v", name, got)
		}
	}
}

func TestValidate_RejectsInvalidTokens(t *testing.T) {
	for field, token := range map[string]Token{
		"role":       {},
		"tenant":     {Role: Operator, Tenant: "acme"},
		"node":       {Role: Tenant, Tenant: "acme", Node: "n"},
		"name":       {Role: Operator, Name: "a\nb"},
		"expires_ms": {Role: Operator, Created: 10, Expires: 9},
	} {
		refused := new(gang.RefusedError)
		if err := token.Validate(); !errors.As(err, &refused) || refused.Field != field {
			t.Errorf("%+v: %v, want a refusal of %s", token, err, field)
		}
	}
}

// A token that was revoked, or recreated with other rights, is no longer valid for the sessions opened with it.
func TestStillValid_RejectsRevokedOrChangedTokens(t *testing.T) {
	r, _ := newTestToken(6, Token{Role: Tenant, Tenant: "acme", Expires: gang.Millis(noon)})
	table := NewTable([]Record{r})
	if !table.StillValid(r.Token, noon.Add(-time.Second)) {
		t.Error("StillValid rejects an unchanged token")
	}
	other := r.Token
	other.Tenant = "else"
	if table.StillValid(r.Token, noon) || table.StillValid(other, noon.Add(-time.Second)) || NewTable(nil).StillValid(r.Token, noon.Add(-time.Second)) {
		t.Error("StillValid accepts an expired, changed or revoked token")
	}
}

// Timing the response must not reveal which token IDs exist.
func TestCheck_DoesTheSameWorkForWrongAndUnknownTokens(t *testing.T) {
	record, secret := newTestToken(7, Token{Role: Operator})
	table := NewTable([]Record{record})
	work := func(secret string) float64 {
		return testing.AllocsPerRun(100, func() {
			if _, err := table.Check(secret, noon); !errors.Is(err, ErrUnknown) {
				t.Errorf("%s: %v", secret, err)
			}
		})
	}
	wrong := secret[:len(secret)-1] + "v"
	unknown := strings.Replace(wrong, record.ID, "00000000", 1)
	if a, b := work(wrong), work(unknown); a != b {
		t.Errorf("checking a known ID takes %v allocations, and an unknown ID %v; want the same", a, b)
	}
}

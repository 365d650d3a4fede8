package auth

import (
	"testing"
	"time"
)

func TestToken_Expiring(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		role      Role
		age, left time.Duration
		want      bool
	}{
		"a month left":             {Tenant, 300 * day, 30 * day, false},
		"a week left":              {Tenant, 0, 7 * day, true},
		"expired":                  {Viewer, 300 * day, -day, true},
		"short-lived":              {Tenant, 16 * time.Hour, 8 * time.Hour, false},
		"short-lived, not renewed": {Tenant, 20 * time.Hour, 4 * time.Hour, true},
		"short-lived node token":   {Node, 0, time.Hour, true},
	} {
		token := Token{Role: c.role, Created: now.Add(-c.age).UnixMilli(), Expires: now.Add(c.left).UnixMilli()}
		if got := token.Credential().Expiring(now); got != c.want {
			t.Errorf("%s: expiring is %t", name, got)
		}
	}
	if (Token{Created: 1}).Credential().Expiring(now) {
		t.Error("a token without an expiry is expiring")
	}
}

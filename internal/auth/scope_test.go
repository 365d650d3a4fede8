package auth

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestRecord_StoresTheScopeInTheRole(t *testing.T) {
	for _, scope := range []Scope{"", ScopeVideos, ScopeGangs} {
		record, _ := New(Token{Role: Tenant, Tenant: "acme", Scope: scope}, [RandomBytes]byte{1})
		stored := gang.Encode(record)
		if read, err := Decode(Key(record.ID), stored); err != nil || read.Token != record.Token {
			t.Errorf("read %+v, %v from %s", read, err, stored)
		}
		role := strings.TrimSuffix("tenant:"+string(scope), ":")
		if !strings.Contains(string(stored), `"role":"`+role+`"`) {
			t.Errorf("%s lacks the role %s", stored, role)
		}
	}
}

func TestToken_InvalidScope(t *testing.T) {
	for _, token := range []Token{
		{Role: Tenant, Tenant: "acme", Scope: "video"}, {Role: Operator, Scope: ScopeVideos}, {Role: Viewer, Scope: ScopeGangs}, {Role: Node, Scope: ScopeGangs},
	} {
		if token.Validate() == nil {
			t.Errorf("Validate accepted %+v", token)
		}
	}
}

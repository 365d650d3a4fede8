package auth

import (
	"encoding/json"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestRecord_ScopeIsRejectedByReleasedAgents(t *testing.T) {
	for _, scope := range []Scope{"", ScopeVideos, ScopeGangs} {
		record, _ := New(Token{Role: Tenant, Tenant: "acme", Scope: scope}, [RandomBytes]byte{1})
		stored := gang.Encode(record)
		if read, err := Decode(Key(record.ID), stored); err != nil || read.Token != record.Token {
			t.Errorf("read %+v, %v from %s", read, err, stored)
		}
		var released Token // they read the role as it is stored
		if err := json.Unmarshal(stored, &released); err != nil {
			t.Fatal(err)
		}
		if err := released.Validate(); (err == nil) != (scope == "") {
			t.Errorf("a released agent validates %s with %v", stored, err)
		}
	}
}

func TestToken_InvalidScope(t *testing.T) {
	for _, token := range []Token{
		{Role: Tenant, Tenant: "acme", Scope: "video"}, {Role: Operator, Scope: ScopeVideos}, {Role: Viewer, Scope: ScopeGangs}, {Role: Node, Scope: ScopeGangs},
	} {
		if token.Validate() == nil {
			t.Errorf("%+v is valid", token)
		}
	}
}

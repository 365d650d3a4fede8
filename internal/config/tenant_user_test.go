package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTenantUser_Accepted(t *testing.T) {
	got := agentWithBlocks(t, "tenant \"a\" { user = \"acme\" }\ntenant \"b\" { user = \"1500:100\" }\ntenant \"c\" { user = \"1501:100\" }").Policy.Tenants
	if got["a"].User != "acme" || got["b"].User != "1500:100" {
		t.Errorf("got %+v", got)
	}
}

func TestTenantUser_Refused(t *testing.T) {
	for user, want := range map[string]string{
		"root": "is root", "0:5": "is root", "5:0": "root group", "1500": "UID:GID", "": "UID:GID",
		"2100000007:5": "range that gangd assigns", "acme": `Tenant "a" already`, "01500:7": `Tenant "b" already`,
	} {
		path := filepath.Join(t.TempDir(), "agent.hcl")
		content := "blob { url = \"file:///blob\" }\ntenant \"a\" { user = \"acme\" }\ntenant \"b\" { user = \"1500:100\" }\ntenant \"c\" { user = \"" + user + "\" }"
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadAgent(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("user %q: got %v, want %q", user, err, want)
		}
	}
}

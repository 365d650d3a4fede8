package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDeclaresAuth(t *testing.T) {
	for text, want := range map[string]bool{`auth { operator_token_file = "t" }`: true, "# auth {}\ntenant \"auth\" {}": false, "auth {": false} {
		path := filepath.Join(t.TempDir(), "part.hcl")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := DeclaresAuth(path); got != want {
			t.Errorf("%q: got %t", text, got)
		}
	}
}

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// loadErrors loads a configuration as `gangd agent` and `gangd dev` do.
func loadErrors(t *testing.T, text string) []error {
	path := filepath.Join(t.TempDir(), "agent.hcl")
	if err := os.WriteFile(path, []byte("blob { url = \"file:///blob\" }\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := LoadAgent(path)
	_, devErr := LoadDevAgent(path)
	return []error{err, devErr}
}

// requireRefusal requires that loading text fails with an error that contains want, or succeeds if want is empty.
func requireRefusal(t *testing.T, text, want string) {
	t.Helper()
	for _, err := range loadErrors(t, text) {
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}

func TestAuth_IsRequiredOnANetworkAddress(t *testing.T) {
	const loopback = "127.0.0.1:1"
	for host, isNetwork := range map[string]bool{
		"127.0.0.1": false, "127.8.9.1": false, "[::1]": false, "[::ffff:127.0.0.1]": false, "localhost": false,
		"": true, "0.0.0.0": true, "[::]": true, "0": true, "10.0.0.5": true, "[fe80::1%eth0]": true,
		"agent.example": true, "localhost.example": true, "127.0.0.1.example": true, "{{GetPrivateIP}}": true,
	} {
		for _, listener := range []string{"http", "link"} {
			for attribute, other := range map[string]string{"address": "advertise", "advertise": "address"} {
				block := fmt.Sprintf("%s {\n%s = \"%s:1\"\n%s = %q\n}\n", listener, attribute, host, other, loopback)
				want := ""
				if isNetwork {
					want = fmt.Sprintf("%s.%s is %s:1", listener, attribute, host)
				}
				requireRefusal(t, block, want)
				requireRefusal(t, block+`auth { operator_token_file = "token" }`, "")
				requireRefusal(t, block+`auth { disabled = true }`, "")
			}
		}
	}
}

func TestAuth_IsDisabledOnlyExplicitly(t *testing.T) {
	for block, want := range map[string]string{
		`auth {}`:                           "Missing operator_token_file",
		`auth { disabled = false }`:         "Missing operator_token_file",
		`auth { operator_token_file = "" }`: "operator_token_file",
		"auth {\ndisabled = true\noperator_token_file = \"token\"\n}": "Conflicting auth settings",
		"auth { disabled = true }\nnomad_login {}":                    "nomad_login has no effect",
	} {
		requireRefusal(t, "http { address = \"10.0.0.5:4750\" }\n"+block, want)
	}
}

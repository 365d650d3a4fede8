package connect

import (
	"testing"

	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestNomadToken_IsSentOnlyWhereRequested(t *testing.T) {
	for _, c := range []struct {
		login, address, flag string
		sent, fails          bool
	}{
		{address: "https://gangd:4750"},
		{login: "0"},
		{login: "1", sent: true},
		{login: "1", address: "[::1]:4750", sent: true},
		{login: "1", address: "https://gangd:4750", flag: "https://gangd:4750", sent: true},
		{login: "1", address: "https://gangd:4750", flag: "https://other:4750", fails: true},
		{login: "1", address: "gangd:4750", fails: true},
		{login: "yes please", fails: true},
	} {
		env := map[string]string{"NOMAD_TOKEN": "secret", "GANGD_NOMAD_LOGIN": c.login, "GANGD_ADDR": c.address}
		got, err := nomadToken(&terminal.Terminal{Getenv: func(name string) string { return env[name] }}, c.flag)
		if (got != "") != c.sent || (err != nil) != c.fails {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

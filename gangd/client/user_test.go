package client_test

import (
	"os"
	"os/user"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestNew_ChoosesTheUser(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	account, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ configured, gangdUser, login, sudoUser, want string }{
		"login name":           {login: "first", want: "first@" + host},
		"no variables":         {want: account.Username + "@" + host},
		"sudo":                 {login: "root", sudoUser: "first", want: "first@" + host},
		"sudo to another user": {login: "second", sudoUser: "first", want: "second@" + host},
		"GANGD_USER":           {gangdUser: "nightly", login: "first", want: "nightly"},
		"blank GANGD_USER":     {gangdUser: " ", login: "first", want: "first@" + host},
		"configured":           {configured: "service", gangdUser: "nightly", want: "service"},
		"control characters":   {gangdUser: "a\r\nb\x1b[2J\u202e", want: "a__b_[2J_"},
		"too long":             {gangdUser: strings.Repeat("é", 1000), want: strings.Repeat("é", client.MaxUserLength)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GANGD_USER", c.gangdUser)
			t.Setenv("USER", c.login)
			t.Setenv("SUDO_USER", c.sudoUser)
			api, err := client.New(client.Config{User: c.configured})
			if err != nil {
				t.Fatal(err)
			}
			if api.User() != c.want {
				t.Errorf("got %q, want %q", api.User(), c.want)
			}
		})
	}
}

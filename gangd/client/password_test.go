package client

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestErrors_OmitTheAddressPassword(t *testing.T) {
	notAnAgent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no", http.StatusTeapot)
	}))
	defer notAnAgent.Close()
	closed := httptest.NewServer(nil)
	closed.Close()
	for _, server := range []*httptest.Server{notAnAgent, closed} {
		c, err := New(Config{Address: strings.Replace(server.URL, "://", "://user:hunter2@", 1), RetryTimeout: -1})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Video(t.Context(), "video_1"); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Video returned %v, want an error without the password", err)
		}
	}
}

func TestNew_SendsNoTokenInPlainTextUnlessAsked(t *testing.T) {
	for _, c := range []struct{ address, token, want string }{
		{"10.0.0.5:4750", "secret", "https://10.0.0.5:4750"},
		{"gangd.example", "secret", "https://gangd.example"},
		{"http://10.0.0.5:4750", "secret", "http://10.0.0.5:4750"},
		{"10.0.0.5:4750", "", "http://10.0.0.5:4750"},
		{"127.0.0.1:4750/", "secret", "http://127.0.0.1:4750"},
		{"[::1]:4750", "secret", "http://[::1]:4750"},
		{"localhost:4750", "secret", "http://localhost:4750"},
	} {
		api, err := New(Config{Address: c.address, Token: c.token})
		if err != nil {
			t.Fatal(err)
		}
		if api.Address() != c.want {
			t.Errorf("%+v: the client's address is %s", c, api.Address())
		}
	}
}

package webhook

import (
	"net/http"
	"strings"
	"testing"
)

func TestResult_Summary(t *testing.T) {
	for _, c := range []struct {
		status         int
		location, want string
	}{
		{308, "/hook/?token=secret", "redirects are not followed: redirected to SERVER/hook/"},
		{302, "https://user:secret@login.example/sso?next=secret#secret", "redirects are not followed: redirected to https://login.example/sso"},
		{301, "", "redirects are not followed"},
		{307, "mailto:secret@example.com", "redirects are not followed"},
		{500, "/elsewhere", "refused"},
	} {
		server := startReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", c.location)
			w.WriteHeader(c.status)
		})
		got := NewSender(localRules, nil).Send(t.Context(), endpointAt(server.URL+"/hook?token=secret"), testMessage, noon)
		if want := strings.Replace(c.want, "SERVER", server.URL, 1); got.Status != c.status || got.Summary() != want {
			t.Errorf("%d to %q: got %d %q, want %q", c.status, c.location, got.Status, got.Summary(), want)
		}
	}
	if got := (Result{Outcome: Retry}).Summary(); got != "no response" {
		t.Errorf("Summary without a response = %q, want \"no response\"", got)
	}
}

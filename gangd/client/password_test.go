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
			t.Errorf("the error is %v", err)
		}
	}
}

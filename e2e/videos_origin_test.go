package e2e

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// listedOrigin is the host of the origin that videoConfig allows. Its port is in lanesPort's range.
const listedOrigin = "127.0.0.1:6391"

// testOtherOrigins runs the same application on an origin that the cors block lists, and on one that it does not.
func (c *testCluster) testOtherOrigins(t *testing.T) {
	application := http.HandlerFunc(uitest.ServeApplication)
	listener, err := net.Listen("tcp", listedOrigin)
	must(t, err)
	listed := &httptest.Server{Listener: listener, Config: &http.Server{Handler: application}}
	listed.Start()
	defer listed.Close()
	unlisted := httptest.NewServer(application)
	defer unlisted.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	tab, closeBrowser := uitest.Browser(ctx)
	defer closeBrowser()
	u := c.user("application")
	if got, err := uitest.RunApplication(tab, unlisted.URL, c.gangdURL, u.token, "unlisted"); !strings.HasPrefix(got, "create: TypeError") {
		t.Errorf("on an unlisted origin: %q (%v), want the browser to block the request", got, err)
	}
	if got, err := uitest.RunApplication(tab, listed.URL, c.gangdURL, u.token, "listed"); got != "played" {
		t.Errorf("on the listed origin: %q (%v), want the video to play", got, err)
	}
	var list client.VideoList
	must(t, u.call(http.MethodGet, "/v1/videos", "", nil, &list))
	if len(list.Data) != 1 || list.Data[0].Prompt != "listed" {
		t.Errorf("videos: %+v, want only that of the listed origin", list.Data)
	}
}

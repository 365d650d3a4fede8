package client

import (
	"context"
	"errors"
	"fmt"
	"go/build"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// transportFunc answers requests in memory, so that tests can run on synctest's clock.
type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// newFakeClient returns a client whose nth request, counting from 1, is answered by serve. A nil response simulates a
// lost connection.
func newFakeClient(t *testing.T, serve func(n int, r *http.Request) *http.Response) (c *Client, requests *int) {
	t.Helper()
	requests = new(int)
	c, err := New(Config{HTTPClient: &http.Client{Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
		*requests++
		if resp := serve(*requests, r); resp != nil {
			return resp, nil
		}
		return nil, io.ErrUnexpectedEOF
	})}})
	if err != nil {
		t.Fatal(err)
	}
	return c, requests
}

func okResponse(body io.Reader) *http.Response {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}
}

func errorResponse(status int, code, retryAfter string) *http.Response {
	resp := okResponse(strings.NewReader(fmt.Sprintf(`{"error":{"message":"m","code":%q}}`, code)))
	resp.StatusCode = status
	resp.Header = http.Header{"Retry-After": {retryAfter}}
	return resp
}

func TestClient_RetriesOnlyRequestsWithoutEffect(t *testing.T) {
	for _, tc := range []struct {
		status           int
		code, retryAfter string
		want             int
	}{
		{429, CodeOverloaded, "4", 4}, // at 0, 4, 8 and 12 s
		{503, CodeNotLeading, "10", 2},
		{429, CodeOverloaded, "", 1},
		{502, CodeNotLeading, "1", 1},
		{504, CodeTimeout, "1", 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, requests := newFakeClient(t, func(int, *http.Request) *http.Response { return errorResponse(tc.status, tc.code, tc.retryAfter) })
			if _, err := c.CreateWebhook(t.Context(), WebhookRequest{}); ErrorCode(err) != tc.code || *requests != tc.want {
				t.Errorf("%+v: the client sent %d requests and returned %v", tc, *requests, err)
			}
		})
	}
	c, requests := newFakeClient(t, func(int, *http.Request) *http.Response { return nil })
	if _, err := c.CreateWebhook(t.Context(), WebhookRequest{}); !errors.As(err, new(*ConnectionError)) || *requests != 1 {
		t.Errorf("after a lost connection, the client sent %d requests and returned %v, want 1 request and a ConnectionError", *requests, err)
	}
}

const (
	runningEvent = "id: 1\nevent: status\ndata: {\"state\":\"running\"}\n\nevent: future\ndata: ?\n\n"
	doneEvent    = "id: 2\nevent: done\ndata: {\"state\":\"succeeded\"}\n\n"
)

// stalledStream returns a response that sends one status event, and then blocks until the request is cancelled.
func stalledStream(r *http.Request) *http.Response {
	rest, w := io.Pipe()
	context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
	return okResponse(io.MultiReader(strings.NewReader(runningEvent), rest))
}

func TestWatch_SurvivesAFrozenLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFakeClient(t, func(n int, r *http.Request) *http.Response {
			switch n {
			case 1:
				return stalledStream(r)
			case 2:
				return errorResponse(503, CodeNotLeading, "1")
			}
			if id := r.Header.Get("Last-Event-ID"); id != "1" {
				t.Errorf("resumed after event %q, want 1", id)
			}
			return okResponse(strings.NewReader(doneEvent))
		})
		var outages []error
		g, err := c.Watch(t.Context(), "g", func(u Update) {
			if u.Reconnecting != nil {
				outages = append(outages, u.Reconnecting)
			}
		})
		if err != nil || g.State != Succeeded || len(outages) != 1 || !errors.Is(outages[0], errStreamIdle) {
			t.Errorf("Watch returned state %q and error %v after outages %v, want success after one idle timeout", g.State, err, outages)
		}
	})
}

func TestWait_GivesUpOnUnknownGangOutageOrDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests := newFakeClient(t, func(int, *http.Request) *http.Response { return errorResponse(404, CodeNotFound, "") })
		if _, err := c.Wait(t.Context(), "g"); ErrorCode(err) != CodeNotFound || *requests != 1 {
			t.Errorf("for an unknown gang, Wait sent %d requests and returned %v, want 1 request and not_found", *requests, err)
		}

		c, _ = newFakeClient(t, func(int, *http.Request) *http.Response { return nil })
		start := time.Now()
		if _, err := c.Wait(t.Context(), "g"); !errors.As(err, new(*ConnectionError)) || time.Since(start) < maxOutage {
			t.Errorf("during an outage, Wait returned %v after %s, want a ConnectionError after maxOutage", err, time.Since(start))
		}

		c, _ = newFakeClient(t, func(_ int, r *http.Request) *http.Response { return stalledStream(r) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Wait(ctx, "g"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("at the context's deadline, Wait returned %v, want DeadlineExceeded", err)
		}
	})
}

func TestDownload_ReportsCorruptAndMissingFiles(t *testing.T) {
	c, _ := newFakeClient(t, func(int, *http.Request) *http.Response { return okResponse(strings.NewReader("corrupt")) })
	g := Gang{ID: "g", Artifact: &Artifact{SHA256: strings.Repeat("0", 64), Bytes: 7}}
	if err := c.DownloadArtifact(t.Context(), g, io.Discard); !errors.Is(err, ErrChecksum) {
		t.Errorf("downloading a corrupt artifact returned %v, want ErrChecksum", err)
	}
	if err := c.DownloadThumbnail(t.Context(), g, io.Discard); ErrorCode(err) != CodeNoArtifact {
		t.Errorf("downloading a missing thumbnail returned %v, want no_artifact", err)
	}
}

func TestNew_NormalizesOrRejectsTheAddress(t *testing.T) {
	for address, want := range map[string]string{
		"": DefaultAddress, "agent:4750": "http://agent:4750", "https://proxy/gangd/": "https://proxy/gangd",
		"ftp://agent": "", "http://": "", "http://agent?x=1": "",
	} {
		got := ""
		if c, err := New(Config{Address: address}); err == nil {
			got = c.address
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", address, got, want)
		}
	}
}

func TestPackage_ImportsNoServerCode(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	// timespan and tunnel import no other package of gangd.
	allowed := []string{"github.com/cenkalti/backoff/v5", "github.com/gangd/gangd/internal/timespan", "github.com/gangd/gangd/internal/tunnel"}
	for _, path := range pkg.Imports {
		if strings.Contains(path, ".") && !strings.HasPrefix(path, "github.com/coder/websocket") && !slices.Contains(allowed, path) {
			t.Errorf("the client imports %s", path)
		}
	}
}

// A video's stream does not repeat the status after a reconnect.
func TestWaitVideo_SurvivesFailoversWithoutNewEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFakeClient(t, func(n int, r *http.Request) *http.Response {
			switch {
			case n <= 5:
				time.Sleep(maxOutage / 2)
				return okResponse(strings.NewReader(": ping\n\n"))
			case strings.HasSuffix(r.URL.Path, "/events"):
				return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}
			}
			return okResponse(strings.NewReader(`{"status":"completed"}`))
		})
		if v, err := c.WaitVideo(t.Context(), "v"); err != nil || v.Status != VideoCompleted {
			t.Errorf("WaitVideo returned status %q and error %v, want completed", v.Status, err)
		}
	})
}

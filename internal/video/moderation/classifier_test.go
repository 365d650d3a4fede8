package moderation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/video/priority"
)

const harmlessResponse = `{"results":[{"flagged":false,"categories":{"violence":false},"category_scores":{"violence":0.2}}]}`

// fakeClassifier starts a loopback server, and returns a client for it and a request counter. respond receives each
// request's number, from 1.
func fakeClassifier(t *testing.T, c ClassifierConfig, respond func(n int, w http.ResponseWriter, r *http.Request)) (*Classifier, *atomic.Int32) {
	requests := new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { respond(int(requests.Add(1)), w, r) }))
	t.Cleanup(server.Close)
	c.URL = server.URL + "/v1/moderations"
	out := newTestClassifier(t, c)
	out.retryDelay = time.Millisecond
	return out, requests
}

func newTestClassifier(t *testing.T, c ClassifierConfig) *Classifier {
	out, err := NewClassifier(c)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestClassifier_RequestFormat(t *testing.T) {
	var got map[string]any
	var headers http.Header
	c, _ := fakeClassifier(t, ClassifierConfig{Model: "omni", Token: func() (string, error) { return "secret", nil }}, func(_ int, w http.ResponseWriter, r *http.Request) {
		headers = r.Header
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.Method != http.MethodPost || r.URL.Path != "/v1/moderations" {
			t.Errorf("%s %s: %v", r.Method, r.URL, err)
		}
		io.WriteString(w, harmlessResponse)
	})
	result, err := c.classify(context.Background(), priority.Rank{}, "a <red> ball", []byte("jpeg"))
	if err != nil || len(result.categories) != 0 || result.scores["violence"] != 0.2 {
		t.Errorf("classify = %+v, %v; want no categories and a violence score of 0.2", result, err)
	}
	want := map[string]any{"model": "omni", "input": []any{
		map[string]any{"type": "text", "text": "a <red> ball"},
		map[string]any{"type": "image_url", "image_url": map[string]any{"url": "data:image/jpeg;base64,anBlZw=="}},
	}}
	if !reflect.DeepEqual(got, want) || headers.Get("Authorization") != "Bearer secret" || headers.Get("Content-Type") != "application/json" {
		t.Errorf("the request was %v with the headers %v", got, headers)
	}
}

// abortResponse closes the connection in the middle of a response.
func abortResponse(w http.ResponseWriter) {
	w.Header().Set("Content-Length", "1000")
	io.WriteString(w, `{"results":[{"flagged":false`)
	w.(http.Flusher).Flush()
	panic(http.ErrAbortHandler)
}

// No failure of the classifier may be treated as a passing verdict.
func TestClassifier_FailuresAreUnavailable(t *testing.T) {
	status := func(code int) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	text := func(s string) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, s) }
	}
	for name, c := range map[string]struct {
		respond      func(http.ResponseWriter, *http.Request)
		wantRequests int32
		want         string
	}{
		"a server error":       {status(500), 2, "500"},
		"a truncated response": {func(w http.ResponseWriter, _ *http.Request) { abortResponse(w) }, 2, "unexpected EOF"},
		"a wrong token":        {status(401), 1, "check the token"},
		"a bad request":        {status(400), 1, "400"},
		"no JSON":              {text("<html>"), 1, "read the response"},
		"no results":           {text(`{"results":[]}`), 1, "no results"},
		"an empty body":        {text(""), 1, "read the response"},
		"no flagged field":     {text(`{"results":[{"categories":{}}]}`), 1, "flagged"},
		"too large":            {text(strings.Repeat(" ", maxResponseBytes+1) + harmlessResponse), 1, "256 KiB"},
		"hanging": {func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		}, 2, "deadline exceeded"},
		"Retry-After of an hour": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(429)
		}, 1, "429"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := ClassifierConfig{Attempts: 2}
			if name == "hanging" {
				config.Timeout = 50 * time.Millisecond
			}
			client, n := fakeClassifier(t, config, func(_ int, w http.ResponseWriter, r *http.Request) { c.respond(w, r) })
			result, err := client.classify(context.Background(), priority.Rank{}, "a red ball")
			if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), c.want) || n.Load() != c.wantRequests {
				t.Errorf("after %d requests, got %+v, %v; want %d, %q", n.Load(), result, err, c.wantRequests, c.want)
			}
		})
	}
}

func TestClassifier_ConnectionErrorOmitsTheURL(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	c := newTestClassifier(t, ClassifierConfig{URL: "http://" + l.Addr().String() + "/?key=secret", Attempts: 2})
	if _, err := c.classify(context.Background(), priority.Rank{}, "a red ball"); !errors.Is(err, ErrUnavailable) || strings.Contains(err.Error(), "secret") {
		t.Errorf("classify = %v, want ErrUnavailable without the URL's key", err)
	}
}

// The token and users' prompts must not reach another host.
func TestClassifier_DoesNotFollowRedirects(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		t.Error("the redirect was followed")
		io.WriteString(w, harmlessResponse)
	}))
	defer other.Close()
	for _, code := range []int{301, 302, 303, 307, 308} {
		c, _ := fakeClassifier(t, ClassifierConfig{}, func(_ int, w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, other.URL, code) })
		if _, err := c.classify(context.Background(), priority.Rank{}, "a red ball"); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "redirects are not followed") {
			t.Errorf("status %d: classify = %v, want an error that redirects are not followed", code, err)
		}
	}
}

func TestClassifier_DoesNotRetryAfterCancellation(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	c, requests := fakeClassifier(t, ClassifierConfig{}, func(_ int, _ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		cancel()
		<-r.Context().Done()
	})
	if _, err := c.classify(ctx, priority.Rank{}, "a red ball"); !errors.Is(err, context.Canceled) || !errors.Is(err, ErrUnavailable) || requests.Load() != 1 {
		t.Errorf("got %d requests and error %v, want 1 request and a cancellation", requests.Load(), err)
	}
}

func TestClassifier_LimitsConcurrency(t *testing.T) {
	var inFlight atomic.Int32
	full := make(chan struct{})
	c, _ := fakeClassifier(t, ClassifierConfig{Concurrency: 2}, func(n int, w http.ResponseWriter, _ *http.Request) {
		if concurrent := inFlight.Add(1); concurrent > 2 {
			t.Errorf("%d requests are in flight, want at most 2", concurrent)
		}
		if n == 2 {
			close(full)
		}
		<-full // the first two requests overlap here
		inFlight.Add(-1)
		io.WriteString(w, harmlessResponse)
	})
	done := make(chan error)
	for range 10 {
		go func() {
			_, err := c.classify(context.Background(), priority.Rank{}, "a red ball")
			done <- err
		}()
	}
	for range 10 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// inVirtualTime runs a test in a synctest bubble, with a fake classifier that is reached over in-memory pipes.
func inVirtualTime(t *testing.T, c ClassifierConfig, respond func(n int, w http.ResponseWriter), test func(t *testing.T, c *Classifier, requests *atomic.Int32)) {
	synctest.Test(t, func(t *testing.T) {
		requests := new(atomic.Int32)
		pipes := make(pipeListener)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			respond(int(requests.Add(1)), w)
		})}
		go server.Serve(pipes)
		c.URL = "http://classifier.test/v1/moderations"
		client := newTestClassifier(t, c)
		transport := classifierTransport.Clone()
		client.client.Transport = transport
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			clientConn, serverConn := net.Pipe()
			pipes <- serverConn
			return clientConn, nil
		}
		test(t, client, requests)
		transport.CloseIdleConnections()
		server.Close()
	})
}

type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, open := <-l; open {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func TestClassifier_RetriesAfter429(t *testing.T) {
	for name, c := range map[string]struct {
		header      func() string
		least, most time.Duration
	}{
		"no Retry-After":         {func() string { return "" }, firstRetryDelay + firstRetryDelay/2, 2 * (firstRetryDelay + firstRetryDelay)},
		"Retry-After in seconds": {func() string { return "7" }, 14 * time.Second, 15 * time.Second},
		"Retry-After as a date":  {func() string { return time.Now().Add(5 * time.Second).UTC().Format(http.TimeFormat) }, 8 * time.Second, 11 * time.Second},
		"invalid Retry-After":    {func() string { return "-7" }, firstRetryDelay + firstRetryDelay/2, 2 * (firstRetryDelay + firstRetryDelay)},
	} {
		t.Run(name, func(t *testing.T) {
			respond := func(n int, w http.ResponseWriter) {
				if n < 3 {
					w.Header().Set("Retry-After", c.header())
					w.WriteHeader(http.StatusTooManyRequests)
					return
				}
				io.WriteString(w, harmlessResponse)
			}
			inVirtualTime(t, ClassifierConfig{}, respond, func(t *testing.T, client *Classifier, n *atomic.Int32) {
				start := time.Now()
				_, err := client.classify(t.Context(), priority.Rank{}, "a red ball")
				if took := time.Since(start); err != nil || n.Load() != 3 || took < c.least || took > c.most {
					t.Errorf("got %d requests in %s, error %v; want 3 requests in %s to %s", n.Load(), took, err, c.least, c.most)
				}
			})
		})
	}
}

func TestClassifier_BreakerOpensAndRecovers(t *testing.T) {
	healthy := false
	respond := func(_ int, w http.ResponseWriter) {
		if !healthy {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		io.WriteString(w, harmlessResponse)
	}
	inVirtualTime(t, ClassifierConfig{Attempts: 1}, respond, func(t *testing.T, c *Classifier, n *atomic.Int32) {
		checkClassify := func(wantRequests int32, wantSuccess bool) {
			t.Helper()
			_, err := c.classify(t.Context(), priority.Rank{}, "a red ball")
			if n.Load() != wantRequests || (err == nil) != wantSuccess || err != nil && !errors.Is(err, ErrUnavailable) {
				t.Errorf("got %d requests, want %d; error %v", n.Load(), wantRequests, err)
			}
		}
		for i := range breakerThreshold {
			checkClassify(int32(i+1), false)
		}
		checkClassify(breakerThreshold, false) // the breaker is open, so no request is sent
		time.Sleep(breakerTimeout + time.Second)
		checkClassify(breakerThreshold+1, false) // one probe, which still fails
		healthy = true
		checkClassify(breakerThreshold+1, false)
		time.Sleep(breakerTimeout + time.Second)
		checkClassify(breakerThreshold+2, true)
		checkClassify(breakerThreshold+3, true)
	})
}

// If refused inputs opened the breaker, a user who finds a text that the classifier refuses could block all videos.
func TestClassifier_RefusedInputsDoNotOpenTheBreaker(t *testing.T) {
	c, _ := fakeClassifier(t, ClassifierConfig{}, func(n int, w http.ResponseWriter, _ *http.Request) {
		if n <= 3*breakerThreshold {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		io.WriteString(w, harmlessResponse)
	})
	for range 3 * breakerThreshold {
		if _, err := c.classify(context.Background(), priority.Rank{}, "refused"); !errors.Is(err, ErrUnavailable) {
			t.Fatal(err)
		}
	}
	if _, err := c.classify(context.Background(), priority.Rank{}, "a red ball"); err != nil {
		t.Error(err)
	}
}

func TestNewClassifier_RejectsInvalidConfigs(t *testing.T) {
	for _, c := range []ClassifierConfig{
		{}, {URL: "api.openai.com"}, {URL: "ftp://a/b"}, {URL: "https://user:secret@a/b"}, {URL: "https://a", Attempts: 11}, {URL: "https://a", Concurrency: -1},
		{URL: "https://a", Timeout: -1}, {URL: "https://a", Thresholds: map[string]float64{"violence": 0}}, {URL: "https://a", Thresholds: map[string]float64{"violence": 50}},
	} {
		if _, err := NewClassifier(c); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("NewClassifier(%+v) = %v, want an error without the password", c, err)
		}
	}
}

func TestParseResponse_AppliesThresholds(t *testing.T) {
	response := func(flagged bool, categories, scores string) string {
		return fmt.Sprintf(`{"results":[{"flagged":%t,"categories":{%s},"category_scores":{%s}}]}`, flagged, categories, scores)
	}
	strict := map[string]float64{"violence": 0.1}
	lax := map[string]float64{"violence": 0.9}
	for name, c := range map[string]struct {
		respond    string
		thresholds map[string]float64
		want       string // categories, or an error
	}{
		"not flagged":                        {response(false, `"violence":false`, `"violence":0.2`), nil, "[]"},
		"flagged":                            {response(true, `"violence":true,"hate":true,"sexual":false`, ``), nil, "[hate violence]"},
		"flagged without a category":         {response(true, ``, ``), nil, "[other]"},
		"a category alone":                   {response(false, `"violence":true`, ``), nil, "[violence]"},
		"over a threshold":                   {response(false, `"violence":false`, `"violence":0.2`), strict, "[violence]"},
		"under a threshold":                  {response(true, `"violence":true`, `"violence":0.8`), lax, "[]"},
		"under the threshold of every score": {response(true, ``, `"violence":0.8`), lax, "[]"},
		"under one threshold, flagged in another category": {response(true, `"violence":true,"hate":true`, `"violence":0.8,"hate":0.7`), lax, "[hate]"},
		"several results":             {`{"results":[{"flagged":false},{"flagged":true,"categories":{"hate":true}}]}`, nil, "[hate]"},
		"a threshold without a score": {response(false, ``, `"hate":0.1`), lax, "no score for \"violence\""},
		"a score that is null":        {response(false, ``, `"violence":null`), lax, "no score for \"violence\""},
		"a negative score":            {response(false, ``, `"violence":-0.1`), lax, "want 0 to 1"},
	} {
		result, err := parseResponse([]byte(c.respond), c.thresholds)
		if got := fmt.Sprint(result.categories); err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %s, %v, want %s", name, got, err, c.want)
		}
	}
}

// The classifier is third-party software, so its response is untrusted.
func FuzzParseResponse(f *testing.F) {
	for _, seed := range []string{harmlessResponse, `{"results":[{"flagged":true}]}`, `{"results":[null]}`, `{"results":[{"flagged":true,"categories":{"\u0000":true},"category_scores":{"a":1e-9,"b":null}}]}`} {
		f.Add([]byte(seed), 0.5)
	}
	f.Fuzz(func(t *testing.T, src []byte, threshold float64) {
		result, err := parseResponse(src, nil)
		if err != nil {
			return
		}
		v := Verdict{By: []string{byText, byImages, byClassifier}, Policy: "0123456789ab"}
		v.merge(result)
		checkVerdict(t, v.truncated())
		for name, score := range result.scores {
			again, err := parseResponse(src, map[string]float64{name: threshold})
			if err == nil && score >= threshold && len(again.categories) == 0 {
				t.Errorf("category %q has score %g, but is not flagged at threshold %g", name, score, threshold)
			}
		}
	})
}

func TestClassifier_ReloadReusesConnections(t *testing.T) {
	const reloads = 20
	peers := make(chan string, reloads)
	first, _ := fakeClassifier(t, ClassifierConfig{}, func(_ int, w http.ResponseWriter, r *http.Request) {
		peers <- r.RemoteAddr
		io.WriteString(w, harmlessResponse)
	})
	connections := make(map[string]bool)
	for range reloads {
		if _, err := newTestClassifier(t, first.config).classify(t.Context(), priority.Rank{}, "a red ball"); err != nil {
			t.Fatal(err)
		}
		connections[<-peers] = true
	}
	if len(connections) > reloads/2 {
		t.Errorf("%d connections after %d reloads, want connections to be reused", len(connections), reloads)
	}
}

package webhook

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"golang.org/x/net/dns/dnsmessage"
)

// localRules allows requests to the tests' loopback servers.
var localRules = Rules{Private: true, PlainHTTP: true}

var testMessage = Message{ID: "msg_1", Body: []byte(`{"type":"video.completed"}`)}

// TestMain sets a proxy address on which nothing listens. net/http reads the environment only once, so this must
// precede the first test.
func TestMain(m *testing.M) {
	os.Setenv("HTTP_PROXY", "http://127.0.0.1:1")
	os.Exit(m.Run())
}

func startReceiver(t *testing.T, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server
}

func endpointAt(url string) Endpoint { return Endpoint{URL: url, Secrets: []Secret{NewSecret()}} }

// The test vector is from the Standard Webhooks reference libraries.
func TestSign_MatchesTheReferenceVector(t *testing.T) {
	secret, err := ParseSecret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if err != nil {
		t.Fatal(err)
	}
	got, err := sign([]Secret{secret}, Message{ID: "msg_p5jXN8AQM9LWM0D4loKWxJek", Body: []byte(`{"test": 2432232314}`)}, time.Unix(1614265330, 0))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want || err != nil {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
}

func TestSend_SignsWithBothSecretsDuringRotation(t *testing.T) {
	old := NewSecret()
	next := NewSecret()
	other := NewSecret()
	var got http.Header
	var body []byte
	server := startReceiver(t, func(w http.ResponseWriter, r *http.Request) {
		got = r.Header
		body, _ = io.ReadAll(r.Body)
	})
	sender := NewSender(localRules, nil)
	for _, now := range []time.Time{time.Now(), time.Now().Add(time.Minute)} {
		result := sender.Send(t.Context(), Endpoint{server.URL, []Secret{old, next}}, testMessage, now)
		if result.Outcome != Delivered || result.Status != 200 || result.Err != nil {
			t.Fatalf("Send = %+v, want it delivered", result)
		}
		for secret, known := range map[Secret]bool{old: true, next: true, other: false} {
			key, err := standardwebhooks.NewWebhook(secret.Reveal())
			if err != nil {
				t.Fatal(err)
			}
			if err := key.Verify(body, got); (err == nil) != known {
				t.Errorf("verify %s in %v: %v", body, got, err)
			}
		}
		if got.Get("webhook-id") != testMessage.ID || got.Get("User-Agent") != "gangd-webhooks" || got.Get("Content-Type") != "application/json" {
			t.Errorf("the request's headers are %v, want the event's ID, gangd's user agent and JSON", got)
		}
	}
}

func TestSend_MapsStatusesToOutcomes(t *testing.T) {
	elsewhere := startReceiver(t, func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") })
	for _, c := range []struct {
		status     int
		header     string
		value      string
		want       Outcome
		retryAfter time.Duration
	}{
		{status: 200, want: Delivered},
		{status: 204, want: Delivered},
		{status: 301, header: "Location", value: elsewhere.URL, want: Retry},
		{status: 302, header: "Location", value: elsewhere.URL, want: Retry},
		{status: 307, header: "Location", value: elsewhere.URL, want: Retry},
		{status: 308, header: "Location", value: elsewhere.URL, want: Retry},
		{status: 400, want: Retry},
		{status: 410, want: Gone},
		{status: 429, header: "Retry-After", value: "120", want: Retry, retryAfter: 2 * time.Minute},
		{status: 503, header: "Retry-After", value: noon.Add(time.Hour).Format(http.TimeFormat), want: Retry, retryAfter: time.Hour},
	} {
		server := startReceiver(t, func(w http.ResponseWriter, r *http.Request) {
			if c.header != "" {
				w.Header().Set(c.header, c.value)
			}
			w.WriteHeader(c.status)
		})
		got := NewSender(localRules, nil).Send(t.Context(), endpointAt(server.URL), testMessage, noon)
		if got.Outcome != c.want || got.Status != c.status || got.RetryAfter != c.retryAfter || (got.Err == nil) != (c.want == Delivered) {
			t.Errorf("%d: %+v", c.status, got)
		}
	}
}

func TestSend_RefusesInvalidMessagesAndDestinations(t *testing.T) {
	server := startReceiver(t, func(http.ResponseWriter, *http.Request) { t.Error("the receiver got a request, want none") })
	long := testMessage
	long.Body = make([]byte, 20_001)
	for _, c := range []struct {
		why     string
		rules   Rules
		to      Endpoint
		message Message
	}{
		{"use https", Rules{Private: true}, endpointAt(server.URL), testMessage},
		{"127.0.0.1", Rules{PlainHTTP: true}, endpointAt(server.URL), testMessage},
		{"20000", localRules, endpointAt(server.URL), long},
		{"ID", localRules, endpointAt(server.URL), Message{ID: "msg.1"}},
		{"0 secrets", localRules, Endpoint{URL: server.URL}, testMessage},
		{"6 secrets", localRules, Endpoint{server.URL, make([]Secret, 6)}, testMessage},
		{"empty", localRules, Endpoint{server.URL, make([]Secret, 1)}, testMessage},
	} {
		got := NewSender(c.rules, nil).Send(t.Context(), c.to, c.message, noon)
		if got.Outcome != Refused || !strings.Contains(got.Err.Error(), c.why) {
			t.Errorf("%+v, want it refused for %q", got, c.why)
		}
	}
}

func TestSend_RefusesNameThatResolvesToLoopback(t *testing.T) {
	server := startReceiver(t, func(http.ResponseWriter, *http.Request) { t.Error("the receiver got a request, want none") })
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	got := NewSender(Rules{PlainHTTP: true}, fakeResolver("127.0.0.1")).Send(t.Context(), endpointAt("http://hooks.example.com:"+port), testMessage, noon)
	if got.Outcome != Refused {
		t.Errorf("Send = %+v, want it refused", got)
	}
}

// A name can resolve to a different address on each lookup (DNS rebinding).
func TestSend_ChecksTheAddressOfEachConnection(t *testing.T) {
	server := startReceiver(t, func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Connection", "close") })
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	sender := NewSender(localRules, fakeResolver("127.0.0.1", "0.0.0.0" /* would reach it too */, "127.0.0.1"))
	for i, want := range []Outcome{Delivered, Refused, Delivered} {
		if got := sender.Send(t.Context(), endpointAt("http://hooks.example.com:"+port), testMessage, noon); got.Outcome != want {
			t.Errorf("%d: %+v, want %s", i, got, want)
		}
	}
}

func TestSend_IgnoresProxyEnvironment(t *testing.T) {
	server := startReceiver(t, func(http.ResponseWriter, *http.Request) {})
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	if got := NewSender(localRules, fakeResolver("127.0.0.1")).Send(t.Context(), endpointAt("http://hooks.example.com:"+port), testMessage, noon); got.Outcome != Delivered {
		t.Errorf("Send = %+v, want it delivered", got)
	}
}

func TestSend_VerifiesTheTLSHostName(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	for host, want := range map[string]Outcome{"example.com": Delivered, "example.org": Retry} {
		sender := NewSender(Rules{Private: true}, fakeResolver("127.0.0.1"))
		sender.transport.TLSClientConfig = &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
		if got := sender.Send(t.Context(), endpointAt("https://"+host+":"+port), testMessage, noon); got.Outcome != want {
			t.Errorf("%s: %+v, want %s", host, got, want)
		}
	}
}

func TestSend_TimesOutOnSlowReceiver(t *testing.T) {
	entered := make(chan struct{}, 1)
	server := startReceiver(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the sender has disconnected
		entered <- struct{}{}
		<-r.Context().Done()
	})
	sender := NewSender(localRules, nil)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-entered
		cancel()
	}()
	if got := sender.Send(ctx, endpointAt(server.URL), testMessage, noon); got.Outcome != Retry || !errors.Is(got.Err, context.Canceled) {
		t.Errorf("after cancellation: %+v, want a retry and context.Canceled", got)
	}
	sender.timeout = time.Millisecond
	if got := sender.Send(t.Context(), endpointAt(server.URL), testMessage, noon); got.Outcome != Retry || !errors.Is(got.Err, context.DeadlineExceeded) {
		t.Errorf("after the timeout: %+v, want a retry and context.DeadlineExceeded", got)
	}
}

func TestSend_LimitsEndlessResponses(t *testing.T) {
	for what, c := range map[string]struct {
		answer http.HandlerFunc
		want   Outcome
	}{
		"an endless body": {func(w http.ResponseWriter, r *http.Request) {
			for {
				if _, err := w.Write(make([]byte, 1024)); err != nil {
					return
				}
			}
		}, Delivered},
		"a truncated body": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte("{"))
		}, Delivered},
		"oversized headers": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Long", strings.Repeat("a", 1<<20))
		}, Retry},
		"endless early hints": {func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				w.WriteHeader(http.StatusEarlyHints)
			}
		}, Retry},
	} {
		t.Run(what, func(t *testing.T) {
			if got := NewSender(localRules, nil).Send(t.Context(), endpointAt(startReceiver(t, c.answer).URL), testMessage, noon); got.Outcome != c.want {
				t.Errorf("%+v, want %s", got, c.want)
			}
		})
	}
}

func TestSend_LimitsConcurrencyPerHost(t *testing.T) {
	entered := make(chan struct{})
	release := make(chan struct{})
	server := startReceiver(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Host, "slow") {
			entered <- struct{}{}
			<-release
		}
	})
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	sender := NewSender(localRules, fakeResolver("127.0.0.1"))
	send := func(host string) Result {
		return sender.Send(t.Context(), endpointAt("http://"+host+".example.com:"+port), testMessage, noon)
	}
	var sending sync.WaitGroup
	for range maxPerHost {
		sending.Go(func() {
			if got := send("slow"); got.Outcome != Delivered {
				t.Errorf("Send = %+v, want it delivered", got)
			}
		})
	}
	for range maxPerHost {
		<-entered
	}
	if got := send("SLOW"); got.Outcome != Retry || !errors.Is(got.Err, ErrBusy) {
		t.Errorf("a request beyond the host's limit = %+v, want ErrBusy", got)
	}
	if got := send("other"); got.Outcome != Delivered {
		t.Errorf("a request to another host = %+v, want it delivered", got)
	}
	close(release)
	sending.Wait()
}

// fakeResolver resolves any name to each of the addresses in turn, and then repeats the last one.
func fakeResolver(addresses ...string) *net.Resolver {
	var lookups atomic.Int64
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		clientConn, serverConn := net.Pipe()
		go func() {
			defer serverConn.Close()
			_ = serveDNS(serverConn, func() netip.Addr {
				return netip.MustParseAddr(addresses[min(int(lookups.Add(1)), len(addresses))-1])
			})
		}()
		return clientConn, nil
	}}
}

// serveDNS answers one query in the format of DNS over TCP. No name has an IPv6 address.
func serveDNS(conn net.Conn, address func() netip.Addr) error {
	var length uint16
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return err
	}
	question := make([]byte, length)
	if _, err := io.ReadFull(conn, question); err != nil {
		return err
	}
	var m dnsmessage.Message
	if err := m.Unpack(question); err != nil {
		return err
	}
	m.Response = true
	m.Additionals = nil
	if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: address().As4()},
		}}
	}
	answer, err := m.AppendPack(make([]byte, 2))
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint16(answer, uint16(len(answer)-2))
	_, err = conn.Write(answer)
	return err
}

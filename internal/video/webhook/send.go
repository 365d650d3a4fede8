package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"code.dny.dev/ssrf"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/gangd/gangd/internal/auth/connlimit"
)

// Endpoint is a tenant's webhook receiver.
type Endpoint struct {
	URL string
	// Secrets holds 1 to 5 secrets. A message is signed with each, so that a secret can be rotated.
	Secrets []Secret
}

// Message is an event to deliver.
type Message struct {
	// ID is the same in every attempt, so that a receiver can detect duplicates. It has up to 100 letters, digits, '_'
	// and '-'.
	ID string
	// Created is when the event occurred. It is not sent separately, because the body contains it.
	Created time.Time
	// Body is JSON, of up to 20 kB.
	Body []byte
}

// Outcome classifies the result of an attempt.
type Outcome string

// The outcomes of an attempt.
const (
	// Delivered means that the receiver accepted the message.
	Delivered Outcome = "delivered"
	// Retry means that a later attempt may succeed. Next returns when to make it.
	Retry Outcome = "again"
	// Gone means that the receiver returned 410, and wants no more messages. The caller should disable the endpoint.
	Gone Outcome = "gone"
	// Refused means that the message was not sent, because it or its destination is not allowed. Retrying does not help.
	Refused Outcome = "refused"
)

// Result describes one attempt.
type Result struct {
	Outcome Outcome
	// Status is the HTTP status code, or 0 if there was no response.
	Status int
	// RetryAfter is the delay that the receiver requested.
	RetryAfter time.Duration
	// Redirect is the DisplayURL of the response's Location.
	Redirect string
	// Err is why the message was not delivered. It is for operators only, because it can reveal the internal
	// addresses to which a name resolves.
	Err error
}

// ErrBusy means that the limit of concurrent requests to a host is reached. Nothing was sent, so it does not count as
// an attempt, and a slot may be free within seconds.
var ErrBusy = errors.New("too many concurrent deliveries to this host")

const (
	sendTimeout  = 20 * time.Second
	maxBodyBytes = 20_000
	maxSecrets   = 5
	// maxPerHost limits the concurrent requests to one host.
	maxPerHost = 8
	// Only the status of a response matters. A short body is read too, so that the connection can be reused.
	maxResponseHeaderBytes = 16 << 10
	maxResponseBytes       = 4 << 10
)

// idPattern excludes '.', which separates the parts of the signed content.
var idPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,100}$`)

// Sender sends webhook messages. It is safe for concurrent use.
type Sender struct {
	rules     Rules
	transport *http.Transport
	inFlight  *connlimit.Counter
	timeout   time.Duration
}

// NewSender returns a sender that resolves names with the given resolver, such as net.DefaultResolver.
func NewSender(rules Rules, resolver *net.Resolver) *Sender {
	// A dial can outlive its request, to serve a later one, so it needs its own timeout.
	dialer := net.Dialer{Timeout: sendTimeout, Resolver: resolver, Control: rules.controlDial}
	return &Sender{
		rules: rules,
		// A bare transport follows no redirects, and without Proxy it ignores the proxy environment variables.
		transport: &http.Transport{
			DialContext:            dialer.DialContext,
			TLSHandshakeTimeout:    sendTimeout,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxResponseHeaderBytes,
			MaxConnsPerHost:        maxPerHost,
			MaxIdleConns:           100,
			MaxIdleConnsPerHost:    2,
			IdleConnTimeout:        time.Minute,
		},
		inFlight: connlimit.New(maxPerHost),
		timeout:  sendTimeout,
	}
}

// controlDial checks each address immediately before connecting to it, because a name can resolve differently than
// when its URL was checked.
func (r Rules) controlDial(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return r.checkAddress(to.Addr())
}

// Send makes one attempt, which takes at most 20 s. now is the timestamp that is signed.
func (s *Sender) Send(ctx context.Context, to Endpoint, m Message, now time.Time) Result {
	request, err := s.newRequest(to, m, now)
	if err != nil {
		return Result{Outcome: Refused, Err: fmt.Errorf("send webhook %q: %w", m.ID, err)}
	}
	host := strings.ToLower(request.URL.Hostname())
	result := s.attempt(ctx, request, host, now)
	if result.Err != nil {
		result.Err = fmt.Errorf("send webhook %s to %s: %w", m.ID, host, result.Err)
	}
	return result
}

// newRequest validates a message and its destination, and returns the signed HTTP request.
func (s *Sender) newRequest(to Endpoint, m Message, now time.Time) (*http.Request, error) {
	if err := CheckURL(to.URL, s.rules); err != nil {
		return nil, err
	}
	if len(m.Body) > maxBodyBytes {
		return nil, fmt.Errorf("the body has %d bytes; the limit is %d: link to large data instead", len(m.Body), maxBodyBytes)
	}
	signatures, err := sign(to.Secrets, m, now)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequest(http.MethodPost, to.URL, bytes.NewReader(m.Body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "gangd-webhooks")
	request.Header.Set(standardwebhooks.HeaderWebhookID, m.ID)
	request.Header.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
	request.Header.Set(standardwebhooks.HeaderWebhookSignature, signatures)
	return request, nil
}

// sign returns the signature header, which has one signature for each secret.
func sign(secrets []Secret, m Message, now time.Time) (string, error) {
	if !idPattern.MatchString(m.ID) {
		return "", errors.New("the ID must be 1 to 100 letters, digits, '_' and '-'")
	}
	if len(secrets) == 0 || len(secrets) > maxSecrets {
		return "", fmt.Errorf("its endpoint has %d secrets, want 1 to %d", len(secrets), maxSecrets)
	}
	signatures := make([]string, len(secrets))
	for i, secret := range secrets {
		key, err := standardwebhooks.NewWebhook(secret.Reveal())
		if err != nil {
			return "", err
		}
		signatures[i], err = key.Sign(m.ID, now, m.Body)
		if err != nil {
			return "", err
		}
	}
	return strings.Join(signatures, " "), nil
}

func (s *Sender) attempt(ctx context.Context, request *http.Request, host string, now time.Time) Result {
	if !s.inFlight.Acquire(host) {
		return Result{Outcome: Retry, Err: ErrBusy}
	}
	defer s.inFlight.Release(host)
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	response, err := s.transport.RoundTrip(request.WithContext(ctx))
	switch {
	case errors.Is(err, ssrf.ErrProhibitedIP):
		return Result{Outcome: Refused, Err: err}
	case err != nil:
		return Result{Outcome: Retry, Err: err}
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, maxResponseBytes)
	result := classifyResponse(response.StatusCode, response.Header.Get("Retry-After"), now)
	result.Redirect = redirectTarget(response)
	return result
}

// classifyResponse converts an HTTP status and Retry-After header to a Result.
func classifyResponse(status int, retryAfter string, now time.Time) Result {
	switch {
	case status/100 == 2:
		return Result{Outcome: Delivered, Status: status}
	case status == http.StatusGone:
		return Result{Outcome: Gone, Status: status, Err: errors.New("the receiver returned 410 Gone")}
	case status/100 == 3:
		return Result{Outcome: Retry, Status: status, Err: fmt.Errorf("the receiver returned a redirect (%d), which is not followed: update the endpoint's URL", status)}
	}
	return Result{
		Outcome: Retry, Status: status, RetryAfter: parseRetryAfter(retryAfter, now),
		Err: fmt.Errorf("the receiver returned %d %s", status, http.StatusText(status)),
	}
}

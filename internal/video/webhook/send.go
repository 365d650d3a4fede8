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

// Endpoint is where a tenant wants to hear of events.
type Endpoint struct {
	URL string
	// Secrets are 1 to 5: while a new one takes the place of another, a message is signed with both.
	Secrets []Secret
}

// Message is an event on its way.
type Message struct {
	// ID is the same in each attempt, so that a receiver knows what it has: up to 100 letters,
	// digits, '_' and '-'.
	ID string
	// Created is when the event happened. It is not sent: the body tells it.
	Created time.Time
	// Body is JSON, of up to 20 kB.
	Body []byte
}

// Outcome is what became of an attempt.
type Outcome string

// The outcomes.
const (
	// Delivered: the receiver has the message.
	Delivered Outcome = "delivered"
	// Again: it may have it another time, which Next tells.
	Again Outcome = "again"
	// Gone: it wants no more messages (410). The endpoint is to be disabled.
	Gone Outcome = "gone"
	// Refused: it was not sent, and never will be as it is.
	Refused Outcome = "refused"
)

// Result tells of an attempt.
type Result struct {
	Outcome Outcome
	// Status is that of HTTP, and 0 where there was no answer.
	Status int
	// RetryAfter is how long the receiver asked to be left alone.
	RetryAfter time.Duration
	// Redirect is the DisplayURL of the response's Location.
	Redirect string
	// Err says why the message was not delivered. It is for operators: it may tell which
	// addresses a name has inside the house.
	Err error
}

// ErrBusy is wrapped where as many messages are on their way to a host as may be. Nothing was
// sent, so that it does not count as an attempt: any second now there may be room.
var ErrBusy = errors.New("too many concurrent deliveries to this host")

const (
	sendTimeout  = 20 * time.Second
	maxBodyBytes = 20_000
	maxSecrets   = 5
	// maxToHost are on their way to one host at a time.
	maxToHost = 8
	// Of an answer the status counts. A short body is read too, as its connection can be used again then.
	maxAnswerHeaderBytes = 16 << 10
	maxAnswerBytes       = 4 << 10
)

// idRule has no '.', which parts what is signed.
var idRule = regexp.MustCompile(`^[A-Za-z0-9_-]{1,100}$`)

// Sender sends messages. It may be used by many at once.
type Sender struct {
	rules     Rules
	transport *http.Transport
	toHost    *connlimit.Tally
	timeout   time.Duration
}

// NewSender makes a sender that looks names up with a resolver, such as net.DefaultResolver.
func NewSender(rules Rules, resolver *net.Resolver) *Sender {
	// A connection is made for the next request too when its own has ended: it has limits of its own.
	dialer := net.Dialer{Timeout: sendTimeout, Resolver: resolver, Control: rules.controlDial}
	return &Sender{
		rules: rules,
		// A transport follows no redirects, and without Proxy it heeds none of the environment.
		transport: &http.Transport{
			DialContext:            dialer.DialContext,
			TLSHandshakeTimeout:    sendTimeout,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxAnswerHeaderBytes,
			MaxConnsPerHost:        maxToHost,
			MaxIdleConns:           100,
			MaxIdleConnsPerHost:    2,
			IdleConnTimeout:        time.Minute,
		},
		toHost:  connlimit.New(maxToHost),
		timeout: sendTimeout,
	}
}

// controlDial is asked about each address right before it is connected to: what a name led to
// when its URL was checked does not count.
func (r Rules) controlDial(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return r.checkAddress(to.Addr())
}

// Send makes one attempt, of up to 20 s. now is the time that is signed.
func (s *Sender) Send(ctx context.Context, to Endpoint, m Message, now time.Time) Result {
	request, err := s.request(to, m, now)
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

// request signs a message, if it may be sent at all.
func (s *Sender) request(to Endpoint, m Message, now time.Time) (*http.Request, error) {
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

// sign returns a signature by each secret.
func sign(secrets []Secret, m Message, now time.Time) (string, error) {
	if !idRule.MatchString(m.ID) {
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
	if !s.toHost.Take(host) {
		return Result{Outcome: Again, Err: ErrBusy}
	}
	defer s.toHost.Give(host)
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	answer, err := s.transport.RoundTrip(request.WithContext(ctx))
	switch {
	case errors.Is(err, ssrf.ErrProhibitedIP):
		return Result{Outcome: Refused, Err: err}
	case err != nil:
		return Result{Outcome: Again, Err: err}
	}
	defer answer.Body.Close()
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswerBytes)
	result := judge(answer.StatusCode, answer.Header.Get("Retry-After"), now)
	result.Redirect = redirectTarget(answer)
	return result
}

// judge says what an answer means.
func judge(status int, retryAfter string, now time.Time) Result {
	switch {
	case status/100 == 2:
		return Result{Outcome: Delivered, Status: status}
	case status == http.StatusGone:
		return Result{Outcome: Gone, Status: status, Err: errors.New("the receiver returned 410 Gone")}
	case status/100 == 3:
		return Result{Outcome: Again, Status: status, Err: fmt.Errorf("the receiver returned a redirect (%d), which is not followed: update the endpoint's URL", status)}
	}
	return Result{
		Outcome: Again, Status: status, RetryAfter: parseRetryAfter(retryAfter, now),
		Err: fmt.Errorf("the receiver returned %d %s", status, http.StatusText(status)),
	}
}

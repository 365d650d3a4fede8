package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Defaults for Config.
const (
	DefaultAddress      = "http://127.0.0.1:4750"
	DefaultRetryTimeout = 15 * time.Second
)

// maxResponseBytes fits the largest response: 10,000 gangs of a few KiB each.
const maxResponseBytes = 64 << 20

// Config configures a Client. Every field is optional.
type Config struct {
	// Address is the URL of any agent; followers forward to the leader. The
	// scheme defaults to https if a token would cross a network, and otherwise to http.
	Address string
	// Token is the bearer token, if authentication is enabled.
	Token string
	// User is recorded with submitted gangs. It defaults to the variable GANGD_USER, or else to
	// LOGIN@HOST, so that the gangd command finds the client's gangs by name.
	User string
	// TLS configures HTTPS. It is ignored if HTTPClient is set.
	TLS *tls.Config
	// HTTPClient replaces the default HTTP client. Its Timeout also cuts off streams, so prefer context deadlines.
	HTTPClient *http.Client
	// RetryTimeout limits how long the client retries a request after a 429 or 503 response with Retry-After. A
	// negative value disables retries.
	//
	// Uploads, downloads, submissions and cancellations without a save are safe to repeat. The client also retries
	// those while an agent restarts or fails over, for up to four times RetryTimeout.
	RetryTimeout time.Duration
	// UserAgent is sent with every request.
	UserAgent string
}

// Client calls a gangd agent. It is safe for concurrent use.
type Client struct {
	address      string
	shownAddress string // the address without its password, for error messages
	token        string
	user         string
	userAgent    string
	http         *http.Client
	retryTimeout time.Duration
	onImport     func(ImageImport)
	// answered is set once an agent has answered a request. Copies of the client share it.
	answered *atomic.Bool
}

func defaultScheme(address, token string) string {
	host := (&url.URL{Host: strings.TrimSuffix(address, "/")}).Hostname()
	if token == "" || host == "localhost" || net.ParseIP(host).IsLoopback() {
		return "http://"
	}
	return "https://"
}

// New returns a client. It does not contact the agent.
func New(cfg Config) (*Client, error) {
	address := cmp.Or(cfg.Address, DefaultAddress)
	if !strings.Contains(address, "://") {
		address = defaultScheme(address, cfg.Token) + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("invalid agent address %q: expected a URL such as %s", address, DefaultAddress)
	}
	if cfg.HTTPClient == nil {
		cfg.HTTPClient = &http.Client{Transport: &http.Transport{
			TLSClientConfig:       cfg.TLS,
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			TLSHandshakeTimeout:   30 * time.Second,
			ResponseHeaderTimeout: time.Minute,
			IdleConnTimeout:       90 * time.Second,
			MaxIdleConnsPerHost:   32,
		}}
	}
	return &Client{
		address:      strings.TrimSuffix(u.String(), "/"),
		shownAddress: strings.TrimSuffix(u.Redacted(), "/"),
		token:        cfg.Token,
		user:         CleanUser(cmp.Or(cfg.User, defaultUser())),
		userAgent:    cmp.Or(cfg.UserAgent, "gangd-go-client"),
		http:         cfg.HTTPClient,
		retryTimeout: cmp.Or(cfg.RetryTimeout, DefaultRetryTimeout),
		answered:     new(atomic.Bool),
	}, nil
}

// Address returns the agent's URL.
func (c *Client) Address() string { return c.address }

// request is an API call that can be sent more than once.
type request struct {
	method, path   string
	contentType    string
	body           []byte
	lastEventID    string
	idempotencyKey string
	// stream, if set, is sent instead of body. Each attempt reads it from its start.
	stream *io.SectionReader
	// newKey is true if the agent cannot have accepted an earlier request with idempotencyKey.
	newKey bool
	// offset is the first byte to download.
	offset int64
	// maxBytes limits the size of the response. If it is 0, the limit is maxResponseBytes.
	maxBytes int
}

// call sends body as JSON, unless it is nil, and decodes the response.
func call[T any](ctx context.Context, c *Client, method, path string, body any) (out T, err error) {
	req, err := jsonRequest(method, path, body)
	if err != nil {
		return out, err
	}
	return fetch[T](ctx, c, req)
}

func jsonRequest(method, path string, body any) (req request, err error) {
	req = request{method: method, path: path}
	if body != nil {
		req.contentType = "application/json"
		req.body, err = json.Marshal(body)
		if err != nil {
			return req, fmt.Errorf("encode request for %s %s: %w", method, path, err)
		}
	}
	return req, nil
}

// fetch sends req and decodes the JSON response.
func fetch[T any](ctx context.Context, c *Client, req request) (out T, err error) {
	resp, err := c.open(ctx, req)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	limit := cmp.Or(req.maxBytes, maxResponseBytes)
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	if err != nil {
		return out, fmt.Errorf("read response from %s: %w", c.shownAddress, err)
	}
	if len(body) > limit {
		return out, fmt.Errorf("response to %s %s exceeds %d bytes", req.method, req.path, limit)
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("decode response to %s %s (is %s a gangd agent?): %w", req.method, req.path, c.shownAddress, err)
	}
	return out, nil
}

// open sends req, and retries it while the agent responds with Retry-After. The caller closes the response body.
func (c *Client) open(ctx context.Context, req request) (*http.Response, error) {
	return retryWhileUnavailable(ctx, c, func() (*http.Response, error) { return c.send(ctx, req) })
}

// retryWhileUnavailable calls try again after each 429 or 503 response with Retry-After, until the retry timeout expires.
func retryWhileUnavailable[T any](ctx context.Context, c *Client, try func() (T, error)) (T, error) {
	if c.retryTimeout < 0 {
		return try()
	}
	delay := new(backoff.ConstantBackOff) // each response's Retry-After sets the interval
	return backoff.Retry(ctx, func() (T, error) {
		result, err := try()
		if e, ok := errors.AsType[*Error](err); ok && e.safeToRetry() && !c.awaitsImport(e) {
			delay.Interval = e.RetryAfter
			return result, err
		}
		return result, backoff.Permanent(err)
	}, backoff.WithBackOff(delay), backoff.WithMaxElapsedTime(c.retryTimeout))
}

// send makes one attempt, and turns any status but 2xx into an error.
func (c *Client) send(ctx context.Context, req request) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, req.method, c.address+req.path, bytes.NewReader(req.body))
	if err != nil {
		return nil, err
	}
	if req.stream != nil {
		r.ContentLength = req.stream.Size()
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(req.stream.Outer())), nil }
		r.Body, _ = r.GetBody() // GetBody cannot fail
	}
	c.identify(r.Header)
	if req.contentType != "" {
		r.Header.Set("Content-Type", req.contentType)
	}
	if req.lastEventID != "" {
		r.Header.Set("Last-Event-ID", req.lastEventID)
	}
	if req.idempotencyKey != "" {
		r.Header.Set("Idempotency-Key", req.idempotencyKey)
	}
	if req.offset > 0 {
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-", req.offset))
	}
	if req.newKey {
		r.Header.Set(NewKeyHeader, "true")
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, c.connectionError(ctx, err)
	}
	if resp.StatusCode/100 == 2 {
		c.answered.Store(true)
		return resp, nil
	}
	defer resp.Body.Close()
	err = c.responseError(resp)
	if errors.As(err, new(*Error)) {
		c.answered.Store(true)
	}
	return nil, err
}

func (c *Client) identify(header http.Header) {
	header.Set("User-Agent", c.userAgent)
	header.Set(UserHeader, c.user)
	if c.token != "" {
		header.Set("Authorization", "Bearer "+c.token)
	}
}

// connectionError returns the error for a request that got no response.
func (c *Client) connectionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	return &ConnectionError{Address: c.shownAddress, Err: err}
}

// withQuery appends query to path, unless query is empty.
func withQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

package moderation

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video/priority"
)

// ErrUnavailable means that the classifier gave no verdict. Callers must not treat the input as acceptable, and
// should retry later.
var ErrUnavailable = errors.New("the classifier is unavailable")

// ClassifierConfig configures the client of a classifier. Zero fields take their defaults.
type ClassifierConfig struct {
	// URL is an endpoint that is compatible with OpenAI's POST /v1/moderations.
	URL   string
	Model string
	// Token returns the bearer token, and is nil if none is needed. It is called for each request, so it can read a
	// file that changes.
	Token func() (string, error)
	// Timeout limits one request. The default is 20 s.
	Timeout time.Duration
	// Attempts is the maximum number of requests for one input. The default is 3.
	Attempts int
	// Concurrency is the maximum number of requests in flight. The default is 8.
	Concurrency int
	// Batch is the maximum number of frames in one request. The default is 1, because OpenAI's service refuses more.
	Batch int
	// Instances, if not nil, supplies the addresses that replace the host:port of URL. Concurrency is then multiplied
	// by their number.
	Instances interface {
		Next(context.Context) (string, error)
		Len() int
	}
	// Thresholds maps a category to the lowest score that flags it. A threshold overrides the classifier's own decision.
	Thresholds map[string]float64
	// TextOnly, if not nil, is called once, when the classifier first says that it did not apply
	// some categories to an image.
	TextOnly func(categories []string)
	// IgnoresText, if not nil, is called once, when the classifier first says that it applied no category to a text.
	IgnoresText func()
}

// Limits of requests to the classifier.
const (
	maxConcurrency   = 1024
	maxResponseBytes = 256 << 10
	// firstRetryDelay is the delay before the second attempt. It doubles with each further attempt.
	firstRetryDelay = 250 * time.Millisecond
	// maxRetryDelay limits the delay between two attempts. A longer Retry-After makes the call fail with ErrUnavailable.
	maxRetryDelay = 10 * time.Second
	// After breakerThreshold consecutive failures, the circuit breaker blocks requests for breakerTimeout. Then one
	// request probes whether the classifier has recovered.
	breakerThreshold = 5
	breakerTimeout   = 10 * time.Second
)

// classifierTransport is shared, because each reload of the configuration creates a new Classifier.
var classifierTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.MaxIdleConnsPerHost = maxConcurrency
	return t
}()

// Classifier is the client of a service that classifies texts and images. It is safe for concurrent use.
type Classifier struct {
	config     ClassifierConfig
	host       string
	retryDelay time.Duration // before the second attempt
	client     *http.Client
	slots      priority.Semaphore
	breaker    *gobreaker.CircuitBreaker[classification]
	// textOnlyOnce and ignoresTextOnce ensure that the callbacks TextOnly and IgnoresText are called only once.
	textOnlyOnce, ignoresTextOnce sync.Once
	// failures tracks all requests, and frameFailures only the requests for frames.
	failures, frameFailures failureStreak
}

// NewClassifier validates a configuration, and returns a client. It sends no request.
func NewClassifier(c ClassifierConfig) (*Classifier, error) {
	c.Timeout = cmp.Or(c.Timeout, 20*time.Second)
	c.Attempts = cmp.Or(c.Attempts, 3)
	c.Concurrency = cmp.Or(c.Concurrency, 8)
	c.Batch = max(c.Batch, 1)
	endpoint, err := url.Parse(c.URL)
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || endpoint.User != nil {
		return nil, fmt.Errorf("classifier: the URL must have a form like https://api.openai.com/v1/moderations, without a password")
	}
	if c.Timeout < 0 || c.Attempts < 1 || c.Attempts > 10 || c.Concurrency < 1 || c.Concurrency > maxConcurrency {
		return nil, fmt.Errorf("classifier: timeout %s, %d attempts, concurrency %d: want a positive timeout, 1 to 10 attempts and a concurrency of 1 to %d", c.Timeout, c.Attempts, c.Concurrency, maxConcurrency)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Thresholds)) {
		if t := c.Thresholds[name]; !(t > 0 && t <= 1) {
			return nil, fmt.Errorf("classifier: threshold %g of %q: want more than 0, up to 1", t, name)
		}
	}
	return &Classifier{
		config: c, host: endpoint.Host, retryDelay: firstRetryDelay,
		client: &http.Client{
			Transport: classifierTransport,
			// Following a redirect could send texts, images and the token to a host that the operator did not configure.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		breaker: gobreaker.NewCircuitBreaker[classification](gobreaker.Settings{
			Timeout:     breakerTimeout,
			ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= breakerThreshold },
			IsExcluded:  func(err error) bool { return asRequestError(err).ignoredByBreaker },
		}),
	}, nil
}

// requestError is the error of one request to the classifier.
type requestError struct {
	error
	// retryable is set if another request may succeed, once retryAfter has passed.
	retryable  bool
	retryAfter time.Duration
	// ignoredByBreaker is set if the error says nothing about the classifier's health. Otherwise, a user could open
	// the circuit breaker by sending inputs that the classifier refuses.
	ignoredByBreaker bool
}

func (e requestError) Unwrap() error { return e.error }

func asRequestError(err error) requestError {
	var requestErr requestError
	errors.As(err, &requestErr)
	return requestErr
}

// classify classifies a text, images, or both together, with retries. Any error wraps ErrUnavailable.
func (c *Classifier) classify(ctx context.Context, rank priority.Rank, text string, pictures ...[]byte) (classification, error) {
	delays := retry.Jittered(c.retryDelay, maxRetryDelay)
	for attempt := 1; ; attempt++ {
		result, err := c.attempt(ctx, rank, text, pictures)
		if err == nil {
			if len(pictures) > 0 && len(result.textOnly) > 0 && c.config.TextOnly != nil {
				c.textOnlyOnce.Do(func() { c.config.TextOnly(result.textOnly) })
			}
			if text != "" && result.ignoredText && c.config.IgnoresText != nil {
				c.ignoresTextOnce.Do(c.config.IgnoresText)
			}
			return result, nil
		}
		if failure := asRequestError(err); !failure.retryable || failure.retryAfter > maxRetryDelay || attempt == c.config.Attempts {
			return classification{}, c.unavailable(err)
		}
		// The delay is added to Retry-After, so that callers with the same Retry-After do not all retry at the same time.
		if retry.Sleep(ctx, asRequestError(err).retryAfter+delays.NextBackOff()) != nil {
			return classification{}, c.unavailable(errors.Join(ctx.Err(), err))
		}
	}
}

func (c *Classifier) unavailable(err error) error {
	return fmt.Errorf("%w: request to %s: %w", ErrUnavailable, c.host, err)
}

// requestBody encodes a request. It bypasses encoding/json for the images, which would copy and scan them several times.
func (c *Classifier) requestBody(text string, pictures [][]byte) []byte {
	size := len(text)
	for _, p := range pictures {
		size += base64.StdEncoding.EncodedLen(len(p)) + 256
	}
	body := append(make([]byte, 0, size), '{')
	if c.config.Model != "" {
		body = fmt.Appendf(body, `"model":%s,`, gang.Encode(c.config.Model))
	}
	body = append(body, `"input":[`...)
	if text != "" {
		body = fmt.Appendf(body, `{"type":"text","text":%s},`, gang.Encode(text))
	}
	for _, p := range pictures {
		body = append(body, `{"type":"image_url","image_url":{"url":"data:image/jpeg;base64,`...)
		body = append(base64.StdEncoding.AppendEncode(body, p), `"}},`...)
	}
	return append(bytes.TrimSuffix(body, []byte(",")), "]}"...)
}

// attempt waits for a free slot, and sends one request unless the circuit breaker is open.
func (c *Classifier) attempt(ctx context.Context, rank priority.Rank, text string, pictures [][]byte) (classification, error) {
	limit := c.config.Concurrency
	if c.config.Instances != nil {
		limit *= max(1, c.config.Instances.Len())
	}
	release, err := c.slots.Acquire(ctx, rank, limit)
	if err != nil {
		return classification{}, err
	}
	defer release()
	result, err := c.breaker.Execute(func() (classification, error) {
		result, err := c.send(ctx, c.requestBody(text, pictures))
		if err != nil && errors.Is(ctx.Err(), context.Canceled) {
			return result, requestError{error: err, ignoredByBreaker: true} // the caller cancelled the request
		}
		c.failures.record(err, false)
		return result, err
	})
	if errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) {
		err = fmt.Errorf("backing off after repeated failures, of which the last was: %s", c.failures.outage().Cause)
	}
	return result, err
}

func (c *Classifier) send(ctx context.Context, body []byte) (classification, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.config.URL, bytes.NewReader(body))
	if err != nil {
		return classification{}, err
	}
	if c.config.Instances != nil {
		request.URL.Host, err = c.config.Instances.Next(ctx)
		if err != nil {
			return classification{}, requestError{error: err, retryable: true}
		}
	}
	request.Header.Set("Content-Type", "application/json")
	if c.config.Token != nil {
		token, err := c.config.Token()
		if err != nil {
			return classification{}, err
		}
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		var urlErr *url.Error
		if errors.As(err, &urlErr) {
			err = urlErr.Err // without the URL, which may hold a key
		}
		return classification{}, requestError{error: err, retryable: true}
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return classification{}, statusError(response, time.Now())
	}
	responseBody, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if err != nil {
		return classification{}, requestError{error: fmt.Errorf("read the response: %w", err), retryable: true}
	}
	if len(responseBody) > maxResponseBytes {
		return classification{}, fmt.Errorf("the response exceeds %d KiB", maxResponseBytes>>10)
	}
	return parseResponse(responseBody, c.config.Thresholds)
}

// statusError returns the error for a response whose status is not 200.
func statusError(r *http.Response, now time.Time) requestError {
	failure := requestError{error: fmt.Errorf("HTTP status %d %s", r.StatusCode, http.StatusText(r.StatusCode))}
	switch code := r.StatusCode; {
	case code == http.StatusTooManyRequests, code >= 500:
		failure.retryable = true
		failure.retryAfter = retryAfter(r.Header.Get("Retry-After"), now)
	case code >= 300 && code < 400:
		failure.error = fmt.Errorf("%w: redirects are not followed: configure the final URL", failure.error)
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		failure.error = fmt.Errorf("%w: check the token", failure.error)
	case code == http.StatusBadRequest, code == http.StatusRequestEntityTooLarge, code == http.StatusUnprocessableEntity:
		failure.ignoredByBreaker = true
	}
	return failure
}

// retryAfter parses a Retry-After header, which holds seconds or a date (RFC 9110, 10.2.3). It returns 0 if there is none.
func retryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}

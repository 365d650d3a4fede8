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
	AtOnce int
	// Batch is the maximum number of frames in one request. The default is 1, because OpenAI's service refuses more.
	Batch int
	// Instances, if not nil, replace the host:port of URL. Concurrency is multiplied by their number.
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
	maxAtOnce      = 1024
	maxAnswerBytes = 256 << 10
	// firstRetryDelay is the delay before the second attempt. It doubles with each further attempt.
	firstWait = 250 * time.Millisecond
	// maxRetryDelay limits the delay between two attempts. A longer Retry-After makes the call fail with ErrUnavailable.
	maxWait = 10 * time.Second
	// After breakerThreshold consecutive failures, the circuit breaker blocks requests for breakerTimeout. Then one
	// request probes whether the classifier has recovered.
	faultsToOpen = 5
	openFor      = 10 * time.Second
)

// classifierTransport is shared, because each reload of the configuration creates a new Classifier.
var classifierTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.MaxIdleConnsPerHost = maxAtOnce
	return t
}()

// Classifier is the client of a service that classifies texts and images. It is safe for concurrent use.
type Classifier struct {
	config  ClassifierConfig
	host    string
	wait    time.Duration // before the second attempt
	client  *http.Client
	slots   priority.Semaphore
	breaker *gobreaker.CircuitBreaker[opinion]
	// textOnly and ignoresText guard the callbacks.
	textOnly, ignoresText sync.Once
	// failures tracks all requests, and frameFailures only the requests for frames.
	failures, frameFailures failures
}

// NewClassifier validates a configuration, and returns a client. It sends no request.
func NewClassifier(c ClassifierConfig) (*Classifier, error) {
	c.Timeout = cmp.Or(c.Timeout, 20*time.Second)
	c.Attempts = cmp.Or(c.Attempts, 3)
	c.AtOnce = cmp.Or(c.AtOnce, 8)
	c.Batch = max(c.Batch, 1)
	at, err := url.Parse(c.URL)
	if err != nil || at.Scheme != "http" && at.Scheme != "https" || at.Host == "" || at.User != nil {
		return nil, fmt.Errorf("classifier: the URL must have a form like https://api.openai.com/v1/moderations, without a password")
	}
	if c.Timeout < 0 || c.Attempts < 1 || c.Attempts > 10 || c.AtOnce < 1 || c.AtOnce > maxAtOnce {
		return nil, fmt.Errorf("classifier: timeout %s, %d attempts, concurrency %d: want a positive timeout, 1 to 10 attempts and a concurrency of 1 to %d", c.Timeout, c.Attempts, c.AtOnce, maxAtOnce)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Thresholds)) {
		if t := c.Thresholds[name]; !(t > 0 && t <= 1) {
			return nil, fmt.Errorf("classifier: threshold %g of %q: want more than 0, up to 1", t, name)
		}
	}
	return &Classifier{
		config: c, host: at.Host, wait: firstWait,
		client: &http.Client{
			Transport: classifierTransport,
			// Following a redirect could send texts, images and the token to a host that the operator did not configure.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		breaker: gobreaker.NewCircuitBreaker[opinion](gobreaker.Settings{
			Timeout:     openFor,
			ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= faultsToOpen },
			IsExcluded:  func(err error) bool { return faultOf(err).excused },
		}),
	}, nil
}

// requestError is the error of one request to the classifier.
type fault struct {
	error
	// retryable is set if another request may succeed, once retryAfter has passed.
	passes bool
	after  time.Duration
	// ignoredByBreaker is set if the error says nothing about the classifier's health. Otherwise, a user could open
	// the circuit breaker by sending inputs that the classifier refuses.
	excused bool
}

func (f fault) Unwrap() error { return f.error }

func faultOf(err error) fault {
	var f fault
	errors.As(err, &f)
	return f
}

// classify classifies a text, images, or both together, with retries. Any error wraps ErrUnavailable.
func (c *Classifier) ask(ctx context.Context, rank priority.Rank, text string, pictures ...[]byte) (opinion, error) {
	delays := retry.Jittered(c.wait, maxWait)
	for n := 1; ; n++ {
		o, err := c.attempt(ctx, rank, text, pictures)
		if err == nil {
			if len(pictures) > 0 && len(o.textOnly) > 0 && c.config.TextOnly != nil {
				c.textOnly.Do(func() { c.config.TextOnly(o.textOnly) })
			}
			if text != "" && o.ignoredText && c.config.IgnoresText != nil {
				c.ignoresText.Do(c.config.IgnoresText)
			}
			return o, nil
		}
		if f := faultOf(err); !f.passes || f.after > maxWait || n == c.config.Attempts {
			return opinion{}, c.unavailable(err)
		}
		// The delay is added to Retry-After, so that callers keep their jitter.
		if retry.Sleep(ctx, faultOf(err).after+delays.NextBackOff()) != nil {
			return opinion{}, c.unavailable(errors.Join(ctx.Err(), err))
		}
	}
}

func (c *Classifier) unavailable(err error) error {
	return fmt.Errorf("%w: request to %s: %w", ErrUnavailable, c.host, err)
}

// requestBody encodes a request. It bypasses encoding/json for the images, which would copy and scan them several times.
func (c *Classifier) question(text string, pictures [][]byte) []byte {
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
func (c *Classifier) attempt(ctx context.Context, rank priority.Rank, text string, pictures [][]byte) (opinion, error) {
	limit := c.config.AtOnce
	if c.config.Instances != nil {
		limit *= max(1, c.config.Instances.Len())
	}
	release, err := c.slots.Acquire(ctx, rank, limit)
	if err != nil {
		return opinion{}, err
	}
	defer release()
	o, err := c.breaker.Execute(func() (opinion, error) {
		o, err := c.send(ctx, c.question(text, pictures))
		if err != nil && errors.Is(ctx.Err(), context.Canceled) {
			return o, fault{error: err, excused: true} // the caller gave up
		}
		c.failures.record(err, false)
		return o, err
	})
	if errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) {
		err = fmt.Errorf("backing off after repeated failures, of which the last was: %s", c.failures.outage().Cause)
	}
	return o, err
}

func (c *Classifier) send(ctx context.Context, question []byte) (opinion, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.config.URL, bytes.NewReader(question))
	if err != nil {
		return opinion{}, err
	}
	if c.config.Instances != nil {
		request.URL.Host, err = c.config.Instances.Next(ctx)
		if err != nil {
			return opinion{}, fault{error: err, passes: true}
		}
	}
	request.Header.Set("Content-Type", "application/json")
	if c.config.Token != nil {
		token, err := c.config.Token()
		if err != nil {
			return opinion{}, err
		}
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		var in *url.Error
		if errors.As(err, &in) {
			err = in.Err // without the URL, which may hold a key
		}
		return opinion{}, fault{error: err, passes: true}
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return opinion{}, refusal(response, time.Now())
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes+1))
	if err != nil {
		return opinion{}, fault{error: fmt.Errorf("read the response: %w", err), passes: true}
	}
	if len(text) > maxAnswerBytes {
		return opinion{}, fmt.Errorf("the response exceeds %d KiB", maxAnswerBytes>>10)
	}
	return readAnswer(text, c.config.Thresholds)
}

// statusError returns the error for a response whose status is not 200.
func refusal(r *http.Response, now time.Time) fault {
	f := fault{error: fmt.Errorf("HTTP status %d %s", r.StatusCode, http.StatusText(r.StatusCode))}
	switch code := r.StatusCode; {
	case code == http.StatusTooManyRequests, code >= 500:
		f.passes = true
		f.after = retryAfter(r.Header.Get("Retry-After"), now)
	case code >= 300 && code < 400:
		f.error = fmt.Errorf("%w: redirects are not followed: configure the final URL", f.error)
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		f.error = fmt.Errorf("%w: check the token", f.error)
	case code == http.StatusBadRequest, code == http.StatusRequestEntityTooLarge, code == http.StatusUnprocessableEntity:
		f.excused = true
	}
	return f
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

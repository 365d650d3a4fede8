package api

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/timeline"
)

// forwardedHeader marks a request that another agent has forwarded. It is not forwarded again, or it would loop
// between two agents that each believe the other to be the leader.
const forwardedHeader = "X-Gangd-Forwarded"

// dialTimeout bounds how long a connection to the leader may take.
const dialTimeout = 2 * time.Second

// leaderKey is the context key for the leader's URL, in a request that is being forwarded.
type leaderKey struct{}

// serveOnLeader serves a request locally if this agent is the leader, and otherwise forwards it.
func (s *Server) serveOnLeader(w http.ResponseWriter, r *http.Request, serve rest.Handler) {
	address, self := s.scheduler.Leader()
	if self {
		if err := serve(w, r); err != nil {
			s.fail(w, r, err)
		}
		return
	}
	target, err := s.leaderURL(address)
	switch waiting := s.scheduler.WhyNotLeading(); {
	case address == "" && waiting != nil:
		s.fail(w, r, fmt.Errorf("%w: %w", gang.ErrNotLeading, waiting))
	case address == "":
		s.fail(w, r, fmt.Errorf("%w and no leader is known; retry shortly", gang.ErrNotLeading))
	case r.Header.Get(forwardedHeader) != "":
		s.fail(w, r, fmt.Errorf("%w but received a forwarded request; retry shortly", gang.ErrNotLeading))
	case err != nil:
		s.fail(w, r, fmt.Errorf("forward to the leader at %q: %w", address, err))
	default:
		rest.InfoOf(r).Forwarded = true
		s.proxy.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), leaderKey{}, target)))
	}
}

func (s *Server) leaderURL(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		scheme := "http://"
		if s.tls.Client != nil {
			scheme = "https://"
		}
		address = scheme + address
	}
	return url.Parse(address)
}

// baseURL returns the scheme and host by which the client reached the first agent. A client that
// forges the forwarding headers changes only its own response.
func baseURL(r *http.Request) string {
	if host := r.Header.Get("X-Forwarded-Host"); host != "" && r.Header.Get(forwardedHeader) != "" {
		return r.Header.Get("X-Forwarded-Proto") + "://" + host
	}
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

// dialTLS connects to the leader with the current certificates, which may have been reloaded.
func (s *Server) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	name, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	cfg, err := s.tls.Client(name)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: dialTimeout}, Config: cfg}).DialContext(ctx, network, address)
}

// newProxy returns the reverse proxy to the leader. It forwards the caller's token, because the leader does its own
// access control.
func (s *Server) newProxy() http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(p.In.Context().Value(leaderKey{}).(*url.URL))
			p.SetXForwarded()
			p.Out.Header.Set(forwardedHeader, "1")
		},
		Transport: &http.Transport{
			DialContext:           (&net.Dialer{Timeout: dialTimeout}).DialContext,
			DialTLSContext:        s.dialTLS,
			ResponseHeaderTimeout: requestTimeout,
			MaxIdleConnsPerHost:   64,
			MaxConnsPerHost:       maxPerAddress,
			IdleConnTimeout:       idleTimeout,
			DisableCompression:    true,
		},
		FlushInterval: -1, // deliver events without delay
		ErrorLog:      s.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		ModifyResponse: func(r *http.Response) error {
			r.Header.Del(requestIDHeader) // this agent has already set these headers
			r.Header.Del("X-Content-Type-Options")
			if r.Header.Get(timeline.Header) != "" {
				phases := timeline.From(r.Request.Context())
				phases.End("forward") // includes the leader's phases
				r.Header.Add(timeline.Header, phases.String())
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) { s.fail(w, r, forwardProblem(r, err)) },
	}
}

// forwardProblem returns the response for a request that could not be forwarded. A retry is safe if the leader was
// never reached. It is not safe if the leader was reached but did not respond.
func forwardProblem(r *http.Request, err error) error {
	if p := problemOf(err); p.Code != client.CodeInternal || errors.Is(err, context.Canceled) {
		return err
	}
	leader := r.Context().Value(leaderKey{}).(*url.URL).Host
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		return &rest.Problem{Status: http.StatusServiceUnavailable, Code: client.CodeNotLeading, Cause: err, RetryAfter: 1,
			Message: fmt.Sprintf("the leader at %s is unreachable; retry shortly", leader)}
	}
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeNotLeading, Cause: err, RetryAfter: 1,
		Message: fmt.Sprintf("the leader at %s did not respond; the request may have taken effect", leader)}
}

package api

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
)

// localCallerKey is the context key for the caller of a request that comes from within this process.
type localCallerKey struct{}

// LocalClient returns a client whose requests are served in this process on behalf of caller, with the same access
// control, policy, limits and audit as any other. They are neither retried nor forwarded. If key is set, it is the
// idempotency key of the client's submissions.
func (s *Server) LocalClient(caller auth.Token, key string) *client.Client {
	c, _ := client.New(client.Config{HTTPClient: &http.Client{Transport: localTransport{s, caller, key}}, RetryTimeout: -1}) // the default address is valid
	return c
}

type localTransport struct {
	server *Server
	caller auth.Token
	key    string
}

// RoundTrip implements http.RoundTripper.
func (t localTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(context.WithValue(r.Context(), localCallerKey{}, t.caller))
	r.Header.Set(forwardedHeader, "local")
	r.Header.Del(client.UserHeader) // the agent's own account is not the submitter
	if t.key != "" {
		r.Header.Set("Idempotency-Key", t.key)
		r.Header.Del(client.NewKeyHeader)
	}
	return t.server.serveInProcess(r)
}

// clientFor returns a client of this agent's own API, with the token of a request. A local route uses it for what only
// the leader knows. Unlike those of LocalClient, its requests are forwarded, and retried during a failover.
func (s *Server) clientFor(r *http.Request) *client.Client {
	c, _ := client.New(client.Config{Token: bearerToken(r), HTTPClient: &http.Client{Transport: forwardingTransport{s}}}) // the default address is valid
	return c
}

type forwardingTransport struct{ server *Server }

// RoundTrip implements http.RoundTripper.
func (t forwardingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.server.serveInProcess(r.Clone(r.Context()))
}

// serveInProcess serves a client's request, which it modifies. It buffers the response, and so cannot serve streams.
func (s *Server) serveInProcess(r *http.Request) (*http.Response, error) {
	r.Body = cmp.Or[io.ReadCloser](r.Body, http.NoBody)
	r.RemoteAddr = "local"
	w := &bufferedResponse{header: make(http.Header), status: http.StatusOK}
	s.handler.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(&w.Buffer), Request: r}, r.Context().Err()
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *bufferedResponse) Header() http.Header    { return w.header }
func (w *bufferedResponse) WriteHeader(status int) { w.status = status }

package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
)

// Gate knows who has which token. The errors of Enter wrap auth.ErrMissing,
// auth.ErrUnknown or auth.ErrUnmapped, or say that it cannot tell now.
type Gate interface {
	Enter(ctx context.Context, secret string) (auth.Token, error)
	// Stay returns a context that ends once the token no longer stands.
	Stay(ctx context.Context, token auth.Token) (staying context.Context, leave func())
}

// Auditor notes who did what.
type Auditor interface{ Write(audit.Entry) }

// guarded lets in who may use a route, and has it noted who changed something, or was
// refused.
func (s *Server) guarded(rt rest.Route, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v := &rest.Visit{Scope: rt.Access.Scope(), BaseURL: baseURL(r), AllowedOrigin: s.fromAllowedOrigin(r, rt)}
		r = r.WithContext(rest.WithVisit(r.Context(), v))
		defer func() { s.audited(w, r, v) }()
		if err := s.enter(r, rt.Access, v); err != nil {
			s.fail(w, r, err)
			return
		}
		// URL.Query drops a malformed parameter, so a list would ignore that filter.
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil && rt.Params != "" {
			s.fail(w, r, rest.Invalid("", "invalid query string: %v; percent-encode its values", err))
			return
		}
		if v.Who.Role == auth.Viewer {
			next(viewerResponse{w}, r)
			return
		}
		next(w, r)
	}
}

func (s *Server) enter(r *http.Request, to rest.Access, v *rest.Visit) (err error) {
	local, isLocal := r.Context().Value(localCallerKey{}).(auth.Token)
	switch {
	case isLocal:
	case s.gate == nil:
		v.Who.Role = auth.Operator
		if to == rest.Anybody {
			return nil
		}
		return fromElsewhere(r, v.AllowedOrigin)
	case to == rest.Anybody:
		return nil
	case to == rest.Linked && videoapi.IsLink(r):
		v.Who.Role = auth.Operator
		v.ByLink = true
		return nil
	}
	v.Who = local
	if !isLocal {
		v.Who, err = s.gate.Enter(r.Context(), bearer(r))
		if err != nil {
			return err
		}
	}
	if !to.May(v.Who.Role) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has role %s; required role: %s", r.Method, r.URL.Path, v.Who.ID, v.Who.Role, to.Whose())}
	}
	if !to.IgnoresScope() && !v.Who.Scope.Allows(to.Scope()) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has scope %s; ask an operator for a token with scope %s", r.Method, r.URL.Path, v.Who.ID, v.Who.Scope, to.Scope())}
	}
	return nil
}

// sameSite knows requests that a browser sends for a page of another origin.
var sameSite = http.NewCrossOriginProtection()

// fromElsewhere refuses what changes something and comes from a page of another site: without tokens all
// that a browser can reach would be open to each page that it shows. Another agent has seen to that already.
func fromElsewhere(r *http.Request, allowedOrigin bool) error {
	if host := domainOf(r); host != "" {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("host %s is not allowed while authentication is disabled (DNS rebinding protection): use an IP address or localhost, or enable authentication", host)}
	}
	if allowedOrigin || r.Header.Get(forwardedHeader) != "" { // no page can send it without being asked first
		return nil
	}
	if err := sameSite.Check(r); err != nil {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: fmt.Sprintf("cross-origin request rejected: %v", err)}
	}
	return nil
}

// domainOf is the domain by which a request came to loopback; it is empty where it came by an address, or a name
// that only this machine knows. Whoever owns a domain can have it lead to loopback once a browser has opened
// their page, which is of the same site then.
func domainOf(r *http.Request) string {
	to, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if to == nil || !to.IP.IsLoopback() {
		return ""
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") || net.ParseIP(host) != nil {
		return ""
	}
	return host
}

// bearer is the secret in a request's header, and nowhere else: addresses end up in logs.
func bearer(r *http.Request) string {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(secret)
	}
	secret = strings.TrimSpace(r.Header.Get("X-Nomad-Token"))
	if !auth.IsNomadSecret(secret) {
		return "" // that header is only for Nomad's tokens
	}
	return secret
}

func (s *Server) audited(w http.ResponseWriter, r *http.Request, v *rest.Visit) {
	status := 0
	if out, is := w.(*response); is {
		status = out.status
	}
	reads := v.Exec == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead)
	if s.audit == nil || v.Forwarded || reads && status != http.StatusUnauthorized && status != http.StatusForbidden {
		return
	}
	s.audit.Write(audit.Entry{
		Time: time.Now().UTC(), Request: r.Header.Get(requestIDHeader),
		Token: v.Who.ID, Name: v.Who.Name, Role: string(v.Who.Role), Tenant: v.Who.Tenant, Node: v.Who.Node,
		Address: r.RemoteAddr, For: auth.Hide(r.Header.Get("X-Forwarded-For")),
		Method: r.Method, Path: auth.Hide(r.URL.Path), Touched: v.Touched, Status: status, Exec: v.Exec,
	})
}

// deniedProblem is the answer to who is not let in; nil for other errors.
func deniedProblem(err error) *rest.Problem {
	if errors.Is(err, auth.ErrUnmapped) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: err.Error()}
	}
	if !errors.Is(err, auth.ErrMissing) && !errors.Is(err, auth.ErrUnknown) {
		return nil
	}
	return &rest.Problem{Status: http.StatusUnauthorized, Code: client.CodeUnauthenticated,
		Message: err.Error() + `: send the header "Authorization: Bearer TOKEN", or set GANGD_TOKEN or GANGD_TOKEN_FILE for the CLI`}
}

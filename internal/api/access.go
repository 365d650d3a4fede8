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

// Gate authenticates tokens. An error of Enter wraps auth.ErrMissing, auth.ErrUnknown or auth.ErrUnmapped, or else
// means that the token cannot be checked at the moment.
type Gate interface {
	Authenticate(ctx context.Context, secret string) (auth.Token, error)
	// WatchToken returns a context that is cancelled when the token expires or is revoked. The caller must call release.
	WatchToken(ctx context.Context, token auth.Token) (valid context.Context, release func())
}

// Auditor writes the audit log.
type Auditor interface{ Write(audit.Entry) }

// withAccessControl admits only the callers that may use a route. It audits changes and refused requests.
func (s *Server) withAccessControl(rt rest.Route, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v := &rest.RequestInfo{Scope: rt.Access.Scope(), BaseURL: baseURL(r), AllowedOrigin: s.fromAllowedOrigin(r, rt)}
		r = r.WithContext(rest.WithInfo(r.Context(), v))
		defer func() { s.writeAudit(w, r, v) }()
		if err := s.authorize(r, rt.Access, v); err != nil {
			s.fail(w, r, err)
			return
		}
		// URL.Query drops a malformed parameter, so a list would ignore that filter.
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil && rt.Params != "" {
			s.fail(w, r, rest.Invalid("", "invalid query string: %v; percent-encode its values", err))
			return
		}
		if v.Caller.Role == auth.Viewer {
			next(viewerResponse{w}, r)
			return
		}
		next(w, r)
	}
}

func (s *Server) authorize(r *http.Request, to rest.Access, v *rest.RequestInfo) (err error) {
	local, isLocal := r.Context().Value(localCallerKey{}).(auth.Token)
	switch {
	case isLocal:
	case s.gate == nil:
		v.Caller.Role = auth.Operator
		if to == rest.Public {
			return nil
		}
		return checkOrigin(r, v.AllowedOrigin)
	case to == rest.Public:
		return nil
	case to == rest.Linked && videoapi.IsLink(r):
		v.Caller.Role = auth.Operator
		v.ByLink = true
		return nil
	}
	v.Caller = local
	if !isLocal {
		v.Caller, err = s.gate.Authenticate(r.Context(), bearer(r))
		if err != nil {
			return err
		}
	}
	if !to.Allows(v.Caller.Role) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has role %s; required role: %s", r.Method, r.URL.Path, v.Caller.ID, v.Caller.Role, to.RequiredToken())}
	}
	if !to.IgnoresScope() && !v.Caller.Scope.Allows(to.Scope()) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has scope %s; ask an operator for a token with scope %s", r.Method, r.URL.Path, v.Caller.ID, v.Caller.Scope, to.Scope())}
	}
	return nil
}

// sameSite detects requests that a browser sends on behalf of a page of another origin.
var sameSite = http.NewCrossOriginProtection()

// checkOrigin refuses a request that changes state and comes from a page of another site. Without authentication, any
// page that a browser shows could otherwise use the API. A forwarded request was already checked by the first agent.
func checkOrigin(r *http.Request, allowedOrigin bool) error {
	if host := domainOf(r); host != "" {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("host %s is not allowed while authentication is disabled (DNS rebinding protection): use an IP address or localhost, or enable authentication", host)}
	}
	if allowedOrigin || r.Header.Get(forwardedHeader) != "" { // a page cannot set that header without a CORS preflight
		return nil
	}
	if err := sameSite.Check(r); err != nil {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: fmt.Sprintf("cross-origin request rejected: %v", err)}
	}
	return nil
}

// domainOf returns the DNS name by which a request reached a loopback address. It returns "" for an IP address or a
// local name. Such a name suggests DNS rebinding: an attacker points a domain at loopback after a browser has loaded
// their page, which then counts as the same site.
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

// bearer returns the token in a request's headers. A token in the URL is not accepted, because URLs end up in logs.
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

func (s *Server) writeAudit(w http.ResponseWriter, r *http.Request, v *rest.RequestInfo) {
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
		Token: v.Caller.ID, Name: v.Caller.Name, Role: string(v.Caller.Role), Tenant: v.Caller.Tenant, Node: v.Caller.Node,
		Address: r.RemoteAddr, For: auth.Redact(r.Header.Get("X-Forwarded-For")),
		Method: r.Method, Path: auth.Redact(r.URL.Path), Touched: v.Touched, Status: status, Exec: v.Exec,
	})
}

// deniedProblem returns the response to an authentication error, or nil for other errors.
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

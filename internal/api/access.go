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

// Gate authenticates tokens. An error from Authenticate wraps auth.ErrMissing, auth.ErrUnknown or auth.ErrUnmapped.
// Any other error means that the token cannot be checked at the moment.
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
		info := &rest.RequestInfo{Scope: rt.Access.Scope(), BaseURL: baseURL(r), AllowedOrigin: s.fromAllowedOrigin(r, rt)}
		r = r.WithContext(rest.WithInfo(r.Context(), info))
		defer func() { s.writeAudit(w, r, info) }()
		if err := s.authorize(r, rt.Access, info); err != nil {
			s.fail(w, r, err)
			return
		}
		// URL.Query drops a malformed parameter, so a list would ignore that filter.
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil && rt.Params != "" {
			s.fail(w, r, rest.Invalid("", "invalid query string: %v; percent-encode its values", err))
			return
		}
		if info.Caller.Role == auth.Viewer {
			next(viewerResponse{w}, r)
			return
		}
		next(w, r)
	}
}

// authorize authenticates the caller, records it in info, and returns an error unless it may use a route of this access level.
func (s *Server) authorize(r *http.Request, access rest.Access, info *rest.RequestInfo) (err error) {
	local, isLocal := r.Context().Value(localCallerKey{}).(auth.Token)
	switch {
	case isLocal:
	case s.gate == nil:
		info.Caller.Role = auth.Operator
		if access == rest.Public {
			return nil
		}
		return checkOrigin(r, info.AllowedOrigin)
	case access == rest.Public:
		return nil
	case access == rest.TenantsOrSignedURL && videoapi.IsSignedURL(r):
		info.Caller.Role = auth.Operator
		info.BySignedURL = true
		return nil
	}
	info.Caller = local
	if !isLocal {
		info.Caller, err = s.gate.Authenticate(r.Context(), bearerToken(r))
		if err != nil {
			return err
		}
	}
	if !access.Allows(info.Caller.Role) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has role %s; required role: %s", r.Method, r.URL.Path, info.Caller.ID, info.Caller.Role, access.RequiredToken())}
	}
	if !access.IgnoresScope() && !info.Caller.Scope.Allows(access.Scope()) {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden,
			Message: fmt.Sprintf("permission denied for %s %s: token %s has scope %s; ask an operator for a token with scope %s", r.Method, r.URL.Path, info.Caller.ID, info.Caller.Scope, access.Scope())}
	}
	return nil
}

// sameSite detects requests that a browser sends on behalf of a page of another origin.
var sameSite = http.NewCrossOriginProtection()

// checkOrigin refuses a request that changes state and comes from a page of another site. Without authentication, any
// page that a browser shows could otherwise use the API. A forwarded request was already checked by the first agent.
func checkOrigin(r *http.Request, allowedOrigin bool) error {
	if host := reboundDomain(r); host != "" {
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

// reboundDomain returns the DNS name by which a request reached a loopback address. It returns "" for an IP address
// or a local name.
//
// Any other name suggests DNS rebinding: an attacker points a domain at loopback after a browser has loaded their
// page, which then counts as the same site.
func reboundDomain(r *http.Request) string {
	localAddr, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if localAddr == nil || !localAddr.IP.IsLoopback() {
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

// bearerToken returns the token in a request's headers. A token in the URL is not accepted, because URLs end up in logs.
func bearerToken(r *http.Request) string {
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

// maxTokenFormBytes limits the form that is read before its sender is authenticated.
const maxTokenFormBytes = 4 << 10

// withFormToken moves the token of a posted form to the Authorization header. It ignores a token in the URL.
func withFormToken(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxTokenFormBytes)
		if secret := r.PostFormValue("token"); secret != "" {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
		next(w, r)
	}
}

// writeAudit adds a request to the audit log. It skips reads that were not denied, and requests that were forwarded,
// which the leader audits.
func (s *Server) writeAudit(w http.ResponseWriter, r *http.Request, info *rest.RequestInfo) {
	status := 0
	if out, ok := w.(*recordingWriter); ok {
		status = out.status
	}
	isRead := info.Exec == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead)
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden
	if s.audit == nil || info.Forwarded || isRead && !denied {
		return
	}
	s.audit.Write(audit.Entry{
		Time: time.Now().UTC(), Request: r.Header.Get(requestIDHeader),
		Token: info.Caller.ID, Name: info.Caller.Name, Role: string(info.Caller.Role), Tenant: info.Caller.Tenant, Node: info.Caller.Node,
		Address: r.RemoteAddr, For: auth.Redact(r.Header.Get("X-Forwarded-For")),
		Method: r.Method, Path: auth.Redact(r.URL.Path), Touched: info.ChangedIDs, Status: status, Exec: info.Exec,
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

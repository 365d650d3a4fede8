package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
)

// access says which roles and which scope may use a route. Each route names one: a literal without
// it does not compile, and its zero value lets nobody in.
type access int

const (
	_ access = iota
	// anybody needs no token: what load balancers ask, and what says that there is
	// nothing.
	anybody
	// tenants may use it for their own gangs, and operators for all.
	tenants
	operators
	// linked is for tenants, and for whoever has a link that one of them gave away: the handler
	// checks its signature.
	linked
	// viewers is for viewers and operators. readers adds tenants, for their own gangs. Both
	// are for GET routes that return no tenant content, such as logs, results or prompts.
	viewers
	readers
	// videoTenants and videoReaders are tenants and readers for routes of the video API.
	videoTenants
	videoReaders
)

// scope is the API that a route belongs to.
func (a access) scope() auth.Scope {
	if a == videoTenants || a == videoReaders || a == linked {
		return auth.ScopeVideos
	}
	return auth.ScopeGangs
}

// may reports whether a role is enough.
func (a access) may(role auth.Role) bool {
	switch role {
	case auth.Operator:
		return a != 0
	case auth.Viewer:
		return a == anybody || a == viewers || a == readers || a == videoReaders
	case auth.Tenant:
		return a == anybody || a == tenants || a == linked || a == readers || a == videoTenants || a == videoReaders
	}
	return a == anybody
}

// whose tells those who were refused whose token they need.
func (a access) whose() string {
	switch a {
	case tenants, videoTenants, linked:
		return "tenant or operator"
	case viewers:
		return "viewer or operator"
	case readers, videoReaders:
		return "tenant, viewer or operator"
	}
	return "operator"
}

// Gate knows who has which token. The errors of Enter wrap auth.ErrMissing,
// auth.ErrUnknown or auth.ErrUnmapped, or say that it cannot tell now.
type Gate interface {
	Enter(ctx context.Context, secret string) (auth.Token, error)
	// Stay returns a context that ends once the token no longer stands.
	Stay(ctx context.Context, token auth.Token) (staying context.Context, leave func())
}

// Auditor notes who did what.
type Auditor interface{ Write(audit.Entry) }

// visit is what is known of a request beside itself.
type visit struct {
	who auth.Token
	// touched are the IDs of what it made.
	touched []string
	// forwarded: the leader answers it, and notes who it was.
	forwarded bool
	// exec is set for a request to run a command, which is audited although its method is GET.
	exec *audit.Exec
}

type visitKey struct{}

func visitOf(r *http.Request) *visit { return r.Context().Value(visitKey{}).(*visit) }

// guarded lets in who may use a route, and has it noted who changed something, or was
// refused.
func (s *Server) guarded(rt route, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v := new(visit)
		r = r.WithContext(context.WithValue(r.Context(), visitKey{}, v))
		defer func() { s.audited(w, r, v) }()
		if err := s.enter(r, rt.access, v); err != nil {
			s.fail(w, r, err)
			return
		}
		next(w, r)
	}
}

func (s *Server) enter(r *http.Request, to access, v *visit) (err error) {
	local, isLocal := r.Context().Value(localCallerKey{}).(auth.Token)
	switch {
	case isLocal:
	case s.gate == nil:
		if v.who.Role = auth.Operator; to == anybody {
			return nil
		}
		return fromElsewhere(r)
	case to == anybody:
		return nil
	case to == linked && isLink(r):
		v.who.Role = auth.Operator // for the one file that the link names
		return nil
	}
	if v.who = local; !isLocal {
		if v.who, err = s.gate.Enter(r.Context(), bearer(r)); err != nil {
			return err
		}
	}
	if !to.may(v.who.Role) {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden,
			message: fmt.Sprintf("permission denied for %s %s: token %s has role %s; required role: %s", r.Method, r.URL.Path, v.who.ID, v.who.Role, to.whose())}
	}
	if !v.who.Scope.Allows(to.scope()) {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden,
			message: fmt.Sprintf("permission denied for %s %s: token %s has scope %s; ask an operator for a token with scope %s", r.Method, r.URL.Path, v.who.ID, v.who.Scope, to.scope())}
	}
	return nil
}

// sameSite knows requests that a browser sends for a page of another origin.
var sameSite = http.NewCrossOriginProtection()

// fromElsewhere refuses what changes something and comes from a page of another site: without tokens all
// that a browser can reach would be open to each page that it shows. Another agent has seen to that already.
func fromElsewhere(r *http.Request) error {
	if host := domainOf(r); host != "" {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden,
			message: fmt.Sprintf("host %s is not allowed while authentication is disabled (DNS rebinding protection): use an IP address or localhost, or enable authentication", host)}
	}
	if r.Header.Get(forwardedHeader) != "" { // no page can send it without being asked first
		return nil
	}
	if err := sameSite.Check(r); err != nil {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden, message: fmt.Sprintf("cross-origin request rejected: %v", err)}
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
	if secret = strings.TrimSpace(r.Header.Get("X-Nomad-Token")); !auth.IsNomadSecret(secret) {
		return "" // that header is only for Nomad's tokens
	}
	return secret
}

func (s *Server) audited(w http.ResponseWriter, r *http.Request, v *visit) {
	status := 0
	if out, is := w.(*response); is {
		status = out.status
	}
	reads := v.exec == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead)
	if s.audit == nil || v.forwarded || reads && status != http.StatusUnauthorized && status != http.StatusForbidden {
		return
	}
	s.audit.Write(audit.Entry{
		Time: time.Now().UTC(), Request: r.Header.Get(requestIDHeader),
		Token: v.who.ID, Name: v.who.Name, Role: string(v.who.Role), Tenant: v.who.Tenant, Node: v.who.Node,
		Address: r.RemoteAddr, For: auth.Hide(r.Header.Get("X-Forwarded-For")),
		Method: r.Method, Path: auth.Hide(r.URL.Path), Touched: v.touched, Status: status, Exec: v.exec,
	})
}

// deniedProblem is the answer to who is not let in; nil for other errors.
func deniedProblem(err error) *problem {
	if errors.Is(err, auth.ErrUnmapped) {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden, message: err.Error()}
	}
	if !errors.Is(err, auth.ErrMissing) && !errors.Is(err, auth.ErrUnknown) {
		return nil
	}
	return &problem{status: http.StatusUnauthorized, code: client.CodeUnauthenticated,
		message: err.Error() + `: send the header "Authorization: Bearer TOKEN", or set GANGD_TOKEN or GANGD_TOKEN_FILE for the CLI`}
}

package rest

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
)

// RequestInfo holds the server's information about a request, for handlers and the audit log.
type RequestInfo struct {
	Caller auth.Token
	// BySignedURL is set if a signed URL admitted the request. Caller then has the operator's role, for that file only.
	BySignedURL bool
	// Scope is the API that the route belongs to.
	Scope auth.Scope
	// BaseURL is the scheme and host by which the client reached the first agent.
	BaseURL string
	// AllowedOrigin is set if CORS opens the route to the page that sent the request.
	AllowedOrigin bool
	// ChangedIDs lists the objects that the request created or changed, for the audit log.
	ChangedIDs []string
	// Forwarded is set if this agent forwarded the request. The leader then serves and audits it.
	Forwarded bool
	// Exec is set for a request to run a command or forward a port, which is audited although its method is GET.
	Exec *audit.Exec
}

// IsOperator reports whether the caller is an operator, and so may see the causes of failures. A request that a
// signed URL admitted does not count.
func (info *RequestInfo) IsOperator() bool {
	return info.Caller.Role == auth.Operator && !info.BySignedURL
}

type infoKey struct{}

// WithInfo attaches info to a request's context.
func WithInfo(ctx context.Context, info *RequestInfo) context.Context {
	return context.WithValue(ctx, infoKey{}, info)
}

// InfoOf returns the RequestInfo of a request that has passed access control.
func InfoOf(r *http.Request) *RequestInfo { return r.Context().Value(infoKey{}).(*RequestInfo) }

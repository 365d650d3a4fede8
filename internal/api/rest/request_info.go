package rest

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
)

// RequestInfo is what the server knows about a request, for handlers and the audit log.
type RequestInfo struct {
	Caller auth.Token
	// ByLink is set if a signed link admitted the request. Caller then has the operator's role, for that file only.
	ByLink bool
	// Scope is the API that the route belongs to.
	Scope auth.Scope
	// BaseURL is the scheme and host by which the client reached the first agent.
	BaseURL string
	// AllowedOrigin is set if CORS opens the route to the page that sent the request.
	AllowedOrigin bool
	// Touched lists the IDs of what the request created or changed.
	Touched []string
	// Forwarded is set if the leader answers and audits the request.
	Forwarded bool
	// Exec is set for a request to run a command or forward a port, which is audited although its method is GET.
	Exec *audit.Exec
}

// IsOperator reports whether the caller may see the causes of failures.
func (v *RequestInfo) IsOperator() bool { return v.Caller.Role == auth.Operator && !v.ByLink }

type infoKey struct{}

// WithInfo attaches v to a request's context.
func WithInfo(ctx context.Context, v *RequestInfo) context.Context {
	return context.WithValue(ctx, infoKey{}, v)
}

// InfoOf returns the RequestInfo of a request that has passed access control.
func InfoOf(r *http.Request) *RequestInfo { return r.Context().Value(infoKey{}).(*RequestInfo) }

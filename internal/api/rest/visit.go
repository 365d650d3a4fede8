package rest

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
)

// Visit is what the server knows about a request, for handlers and the audit log.
type Visit struct {
	Who auth.Token
	// Touched lists the IDs of what the request created or changed.
	Touched []string
	// Forwarded is set if the leader answers and audits the request.
	Forwarded bool
	// Exec is set for a request to run a command, which is audited although its method is GET.
	Exec *audit.Exec
}

type visitKey struct{}

// WithVisit attaches v to a request's context.
func WithVisit(ctx context.Context, v *Visit) context.Context {
	return context.WithValue(ctx, visitKey{}, v)
}

// VisitOf returns the Visit of a request that has passed access control.
func VisitOf(r *http.Request) *Visit { return r.Context().Value(visitKey{}).(*Visit) }

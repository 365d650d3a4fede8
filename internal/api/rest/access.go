package rest

import (
	"github.com/gangd/gangd/internal/auth"
)

// Access says which roles and which scope may use a route. The zero value admits nobody.
type Access int

// The access levels.
const (
	_ Access = iota
	// Public routes need no token. They are for load balancers' health checks, and for responses such as 404.
	Public
	// Tenants routes are open to tenants for their own gangs, and to operators for all.
	Tenants
	Operators
	// Linked routes are open to tenants, and to any holder of a signed link. The handler checks the signature.
	Linked
	// Viewers is for viewers and operators. Readers adds tenants, for their own gangs. Both
	// are for GET routes that return no tenant content, such as logs, results or prompts.
	Viewers
	Readers
	// VideoTenants and VideoReaders are Tenants and Readers for routes of the video API.
	VideoTenants
	VideoReaders
	// TenantsOfAnyScope is VideoTenants for routes that also serve gangs. Their handlers check the token's scope.
	TenantsOfAnyScope
	// ReadersOfAnyScope is Readers for a route that describes only the caller.
	ReadersOfAnyScope
)

// IgnoresScope reports whether a token of any scope may use the route.
func (a Access) IgnoresScope() bool { return a == TenantsOfAnyScope || a == ReadersOfAnyScope }

// Scope is the API that a route belongs to.
func (a Access) Scope() auth.Scope {
	if a == VideoTenants || a == VideoReaders || a == Linked || a == TenantsOfAnyScope {
		return auth.ScopeVideos
	}
	return auth.ScopeGangs
}

// Allows reports whether a role may use the route.
func (a Access) Allows(role auth.Role) bool {
	switch role {
	case auth.Operator:
		return a != 0
	case auth.Viewer:
		return a == Public || a == Viewers || a == Readers || a == VideoReaders || a == ReadersOfAnyScope
	case auth.Tenant:
		return a == Public || a == Tenants || a == Linked || a == Readers || a == VideoTenants || a == VideoReaders || a.IgnoresScope()
	}
	return a == Public
}

// RequiredToken describes the token that the route needs, for error messages.
func (a Access) RequiredToken() string {
	switch a {
	case Tenants, VideoTenants, TenantsOfAnyScope, Linked:
		return "tenant or operator"
	case Viewers:
		return "viewer or operator"
	case Readers, VideoReaders, ReadersOfAnyScope:
		return "tenant, viewer or operator"
	}
	return "operator"
}

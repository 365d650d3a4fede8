package rest

import (
	"github.com/gangd/gangd/internal/auth"
)

// Access specifies which roles and which token scope may use a route. The zero value admits nobody.
type Access int

// The access levels.
const (
	_ Access = iota
	// Public routes need no token. They are for load balancers' health checks, and for responses such as 404.
	Public
	// Tenants routes are open to tenants for their own gangs, and to operators for all.
	Tenants
	Operators
	// TenantsOrSignedURL routes are open to tenants and operators, and to any request with a signed URL. The handler
	// checks the signature.
	TenantsOrSignedURL
	// Viewers routes are open to viewers and operators. ViewersAndTenants routes are also open to tenants, for their
	// own gangs. Both levels are for GET routes that return no tenant content, such as logs, results or prompts.
	Viewers
	ViewersAndTenants
	// VideoTenants and VideoViewersAndTenants admit the same roles as Tenants and ViewersAndTenants. They require the
	// videos scope instead of the gangs scope.
	VideoTenants
	VideoViewersAndTenants
	// TenantsOfAnyScope routes are open to tenants and operators, whatever their token's scope. They serve both gangs
	// and videos, so their handlers check the scope for each object. For error messages, they count as a part of the
	// video API.
	TenantsOfAnyScope
	// ViewersAndTenantsOfAnyScope routes are open to viewers, tenants and operators, whatever their token's scope.
	// They describe only the caller.
	ViewersAndTenantsOfAnyScope
)

// IgnoresScope reports whether a token of any scope may use the route.
func (a Access) IgnoresScope() bool {
	return a == TenantsOfAnyScope || a == ViewersAndTenantsOfAnyScope
}

// Scope returns the API that a route belongs to: gangs or videos.
func (a Access) Scope() auth.Scope {
	if a == VideoTenants || a == VideoViewersAndTenants || a == TenantsOrSignedURL || a == TenantsOfAnyScope {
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
		return a == Public || a == Viewers || a == ViewersAndTenants || a == VideoViewersAndTenants || a == ViewersAndTenantsOfAnyScope
	case auth.Tenant:
		return a == Public || a == Tenants || a == TenantsOrSignedURL || a == ViewersAndTenants || a == VideoTenants || a == VideoViewersAndTenants || a.IgnoresScope()
	}
	return a == Public
}

// RequiredToken describes the token that the route needs, for error messages.
func (a Access) RequiredToken() string {
	switch a {
	case Tenants, VideoTenants, TenantsOfAnyScope, TenantsOrSignedURL:
		return "tenant or operator"
	case Viewers:
		return "viewer or operator"
	case ViewersAndTenants, VideoViewersAndTenants, ViewersAndTenantsOfAnyScope:
		return "tenant, viewer or operator"
	}
	return "operator"
}

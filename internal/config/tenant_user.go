package config

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// tenantUser returns the attribute that sets a tenant's Unix user. tenant_defaults has no such attribute, because
// tenants must not share a user.
func tenantUser(into *gang.UnixUser) attribute {
	return attribute{name: "user", def: "an ID that gangd assigns",
		doc: "The [Unix user](../operate/templates.md#tenant-users) of the tenant's ranks in templates with `run_as = \"tenant\"`: an " +
			"account that exists on every node, or `UID:GID`. It cannot be root or another tenant's user. A gang keeps the user " +
			"that it was accepted with.",
		set: decode.Into((*string)(into), decode.Check(decode.Text, func(s string) error { return gang.UnixUser(s).Validate() }))}
}

// checkUniqueUser rejects a Unix user that an earlier tenant already has.
func (r *agentReader) checkUniqueUser(user gang.UnixUser, found attrRanges) {
	tenants := r.agent.Policy.Tenants
	for _, other := range slices.Sorted(maps.Keys(tenants)) {
		if user != "" && user.Same(tenants[other].User) {
			r.errorf("user", found.at["user"], "Tenant %q already has this user. Tenants that share a user can read each other's files.", other)
			return
		}
	}
}

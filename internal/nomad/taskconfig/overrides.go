package taskconfig

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// overridePolicy returns what the block lets gangs override, or nil if it allows nothing.
func (c Config) overridePolicy(check func(attribute, problem string)) *gang.OverridePolicy {
	for _, name := range c.AllowOverrides {
		if !slices.Contains(gang.OverrideNames, name) {
			check("allow_overrides", fmt.Sprintf("%q must be one of %s", name, strings.Join(gang.OverrideNames, ", ")))
		}
	}
	for _, tenant := range c.OverrideTenants {
		if !gang.IsLabel(tenant) {
			check("override_tenants", fmt.Sprintf("%q is not a valid tenant name", tenant))
		}
	}
	if len(c.AllowOverrides) == 0 {
		return nil
	}
	return &gang.OverridePolicy{Allow: c.AllowOverrides, Tenants: c.OverrideTenants}
}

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
	if slices.Contains(c.AllowOverrides, gang.OverrideProcesses) && c.Protocol != ProtocolNone {
		check("allow_overrides", `"processes" requires protocol = "none", because a runner is written for one of the two modes`)
	}
	for _, grant := range c.AllowVolumes {
		if !gang.IsVolumeGrant(grant) {
			check("allow_volumes", fmt.Sprintf(`%q must name a host volume, such as "datasets", or "scratch:rw" if gangs may write to it`, grant))
		}
	}
	if len(c.AllowVolumes) > 0 && !slices.Contains(c.AllowOverrides, gang.OverrideVolumes) {
		check("allow_volumes", `has no effect: add "volumes" to allow_overrides`)
	}
	for _, tenant := range c.OverrideTenants {
		if !gang.IsLabel(tenant) {
			check("override_tenants", fmt.Sprintf("%q is not a valid tenant name", tenant))
		}
	}
	if len(c.AllowOverrides) == 0 {
		return nil
	}
	return &gang.OverridePolicy{Allow: c.AllowOverrides, Tenants: c.OverrideTenants, Volumes: c.AllowVolumes}
}

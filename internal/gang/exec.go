package gang

import (
	"errors"
	"slices"
)

// ExecLane holds the facts about a lane that decide whether a tenant may start additional processes in it, with
// `gangd exec` or mpirun.
type ExecLane struct {
	Tenant string
	Video  bool
	// SingleUse means that the lane closes or is reset after this gang.
	SingleUse bool
	// Policy is the override policy of the template version that the lane was opened from.
	Policy *OverridePolicy
	// Privileged means that the ranks' user is root or in the root group. Only the node can determine that.
	Privileged bool
}

// Check returns nil if the tenant may start a process, and otherwise an error that says what to change. Such a
// process is arbitrary code, so the rules of the override "command" apply.
func (l ExecLane) Check() error {
	var reason string
	switch {
	case l.Video:
		reason = "the gang generates a video; submit a gang of your own to debug the model"
	case l.Policy == nil || !slices.Contains(l.Policy.Allow, OverrideCommand):
		reason = `an operator must add "command" to the template's allow_overrides`
	case len(l.Policy.Tenants) > 0 && !slices.Contains(l.Policy.Tenants, l.Tenant):
		reason = "an operator must add tenant " + l.Tenant + " to the template's override_tenants"
	case l.Privileged:
		reason = `the ranks run as root or in the root group; an operator must set run_as = "tenant" or another user in the template`
	case !l.SingleUse:
		reason = `it can be reused; submit the gang with reuse = "never"`
	default:
		return nil
	}
	return errors.New(reason)
}

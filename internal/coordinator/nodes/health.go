package nodes

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// exclusion is a failed check that the leader ran. See package nodehealth.
type exclusion struct {
	check cluster.HealthCheck
	why   string
}

// Exclude makes the host with this GPU unhealthy because of a check or, if why is empty, withdraws
// that. It reports whether the check's outcome changed.
func (r *Registry) Exclude(uuid string, check cluster.HealthCheck, why string) bool {
	h := r.hosts[uuid]
	if h == nil {
		return false
	}
	at := slices.IndexFunc(h.exclusions, func(e exclusion) bool { return e.check == check })
	switch {
	case at >= 0 && why == "":
		h.exclusions = slices.Delete(h.exclusions, at, at+1)
	case at >= 0:
		h.exclusions[at].why = why
	case why != "":
		h.exclusions = append(h.exclusions, exclusion{check, why})
	default:
		return false
	}
	r.Refresh(h.uuids)
	return (at >= 0) == (why == "")
}

// FailedCheck returns the check that the host with this GPU fails, or "".
func (r *Registry) FailedCheck(uuid string) cluster.HealthCheck {
	switch h := r.hosts[uuid]; {
	case h == nil:
	case h.diskPressure != "":
		return cluster.CheckDisk
	case h.problem != "":
		return cluster.CheckStateDir
	case len(h.exclusions) > 0:
		return h.exclusions[0].check
	}
	return ""
}

// ProbeAddress returns the rank address of the host with this GPU, or "" if it cannot take part
// in a probe now.
func (r *Registry) ProbeAddress(uuid string) string {
	if h := r.hosts[uuid]; h != nil && h.driver && !h.silent {
		return h.address
	}
	return ""
}

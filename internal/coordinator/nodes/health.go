package nodes

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// FailedCheck returns the check that makes a node unhealthy, or "".
func (r *Registry) FailedCheck(n *cluster.Node) cluster.HealthCheck {
	if n.State != client.NodeUnhealthy || len(n.GPUs) == 0 {
		return ""
	}
	switch h := r.hosts[n.GPUs[0].UUID]; {
	case h == nil:
		return ""
	case h.tooOld:
		return cluster.CheckVersion
	case h.diskPressure != "":
		return cluster.CheckDisk
	case h.problem != "":
		return cluster.CheckStateDir
	}
	check, _ := r.hooks.Excluded(n.ID)
	return check
}

// ProbeAddress returns the rank address of the host with this GPU, or "" if it cannot take part
// in a probe now.
func (r *Registry) ProbeAddress(uuid string) string {
	if h := r.hosts[uuid]; h != nil && h.driverConnected && !h.silent {
		return h.address
	}
	return ""
}

package handle

import "time"

// idleGrace is the minimum age of a handle that is moved off an idle node, so that the handles of short gangs are not moved.
const idleGrace = 2 * time.Minute

// Place describes where a handle runs.
type Place struct {
	// Age is how long the leader has known the allocation.
	Age time.Duration
	// GangRunning and GangEnded are both false while the gang waits.
	GangRunning, GangEnded bool
	NodeDraining           bool
	// NodeIdle means that the node has no gang, in a cluster that is autoscaled.
	NodeIdle bool
	// LeftIdleBefore means that the job's handle was moved off this idle node before, and Nomad placed it there again.
	LeftIdleBefore bool
	// LogsStalled means that Nomad has stopped reading the task's output, as it does when the plugin crashes.
	LogsStalled bool
}

// MoveReason returns the reason why Nomad should replace the allocation, or "". Nomad itself never migrates a batch
// job, so a drain would otherwise wait for the gang to end, wherever the gang runs.
func (p Place) MoveReason() string {
	switch {
	case p.GangEnded:
		return ""
	case p.NodeDraining:
		return "its node is draining"
	case p.LogsStalled:
		return "Nomad no longer collects its output"
	case p.NodeIdle && p.GangRunning && p.Age >= idleGrace && !p.LeftIdleBefore:
		return "it keeps an idle node from being removed"
	}
	return ""
}

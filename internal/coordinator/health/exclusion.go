package health

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// exclusionTTL is how long a failed check excludes a node. The checks repeat several times within this period.
	exclusionTTL = 2 * time.Minute
	// launchBackoff is the cause of an exclusion after a failed launch. Such a node is shown as full, not as unhealthy.
	launchBackoff cluster.HealthCheck = "launch"
)

// exclusion is inferred evidence that a node cannot run gangs. It is not stored: a new leader gathers its own evidence.
type exclusion struct {
	cause cluster.HealthCheck
	why   string
	until time.Time
	// applied is false while the breaker defers the exclusion.
	applied bool
}

// HandleNodeCheckFailure takes a node that has failed a check out of service, as soon as the breaker permits.
func (j *Judge) HandleNodeCheckFailure(node string, check cluster.HealthCheck, why string) {
	j.exclude(node, check, why, exclusionTTL)
}

// HandleNodeCheckPass ends the exclusion that HandleNodeCheckFailure started for the same check.
func (j *Judge) HandleNodeCheckPass(node string, check cluster.HealthCheck) {
	j.endExclusions(node, func(e exclusion) bool { return e.cause == check })
}

// BackOff keeps new lanes off a node on which Nomad could not start one, as soon as the breaker permits.
func (j *Judge) BackOff(node string, pause time.Duration, why string) {
	j.exclude(node, launchBackoff, why, pause)
}

// EndBackoff ends a node's backoff, because the node may have capacity now.
func (j *Judge) EndBackoff(node string) {
	j.endExclusions(node, func(e exclusion) bool { return e.cause == launchBackoff })
}

// Excluded returns the first check for which a node is out of service, or "".
func (j *Judge) Excluded(node string) (check cluster.HealthCheck, why string) {
	for _, e := range j.exclusions[node] {
		if e.applied && e.cause != launchBackoff {
			return e.cause, e.why
		}
	}
	return "", ""
}

// BackedOff returns why a node takes no lanes after a failed launch, or "".
func (j *Judge) BackedOff(node string) string {
	for _, e := range j.exclusions[node] {
		if e.applied && e.cause == launchBackoff {
			return e.why
		}
	}
	return ""
}

// hasAppliedExclusion reports whether any exclusion of a node is in effect.
func (j *Judge) hasAppliedExclusion(node string) bool {
	return slices.ContainsFunc(j.exclusions[node], func(e exclusion) bool { return e.applied })
}

// exclude adds or renews an exclusion.
func (j *Judge) exclude(node string, cause cluster.HealthCheck, why string, period time.Duration) {
	if j.engine.Cluster().Node(node) == nil {
		return
	}
	at := slices.IndexFunc(j.exclusions[node], func(e exclusion) bool { return e.cause == cause })
	if at < 0 {
		at = len(j.exclusions[node])
		j.exclusions[node] = append(j.exclusions[node], exclusion{cause: cause})
	}
	e := &j.exclusions[node][at]
	e.why = step.Clip(why)
	e.until = j.step.Now().Add(period)
	if j.hasAppliedExclusion(node) || j.permits(j.gpusOf(node)) {
		j.apply(node)
	}
}

// apply puts all exclusions of a node into effect.
func (j *Judge) apply(node string) {
	for i, e := range j.exclusions[node] {
		if !e.applied && e.cause != launchBackoff {
			j.step.Log("node failed a health check and takes no new gangs", "node", j.nodes.Name(node), "check", e.cause, "why", e.why)
		}
		j.exclusions[node][i].applied = true
	}
	j.nodes.RefreshNodes([]string{node})
}

// applyDeferred applies the exclusions that the breaker has refused so far, until it refuses again.
func (j *Judge) applyDeferred() {
	for _, node := range j.deferredNodes() {
		if !j.permits(j.gpusOf(node)) {
			return
		}
		j.apply(node)
	}
}

func (j *Judge) endExclusions(node string, match func(exclusion) bool) {
	if !slices.ContainsFunc(j.exclusions[node], match) {
		return
	}
	for _, e := range j.exclusions[node] {
		if match(e) && e.applied && e.cause != launchBackoff {
			j.step.Log("node no longer fails its health check", "node", j.nodes.Name(node), "check", e.cause)
		}
	}
	j.exclusions[node] = slices.DeleteFunc(j.exclusions[node], match)
	if len(j.exclusions[node]) == 0 {
		delete(j.exclusions, node)
	}
	j.nodes.RefreshNodes([]string{node})
}

func (j *Judge) expireExclusions() {
	for _, node := range step.SortedKeys(j.exclusions) {
		gone := j.engine.Cluster().Node(node) == nil
		j.endExclusions(node, func(e exclusion) bool { return gone || !j.step.Now().Before(e.until) })
	}
}

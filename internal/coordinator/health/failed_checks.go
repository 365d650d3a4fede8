package health

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// CheckFailed records why GPUs did not pass their required check, which is due again at retryAt, in Unix
// milliseconds. The check itself may be broken, so the GPUs stay out of service only if the breaker permits.
func (j *Judge) CheckFailed(uuids []string, why string, retryAt int64) {
	permitted := j.permits(uuids)
	j.gate.fail(uuids, why, retryAt)
	if !permitted {
		j.step.Log("GPUs enter service without passing the required check, because the health circuit breaker is open", "gpus", uuids, "why", why)
		j.gate.setDeferred(uuids, true)
	}
	j.nodes.Refresh(uuids)
}

// resumeChecks withholds the deferred GPUs again, one node at a time, until the breaker refuses. That way all of them
// are checked eventually, once the check is repaired. Idle nodes go first, because a gang that is using the GPUs
// continues, and delays their check.
func (j *Judge) resumeChecks() {
	deferred := j.deferredGPUs()
	order := step.SortedKeys(deferred)
	usedGPUs := func(node string) int { return j.engine.Cluster().Node(node).Used().Count() }
	slices.SortStableFunc(order, func(a, b string) int { return usedGPUs(a) - usedGPUs(b) })
	for _, node := range order {
		if !j.permits(deferred[node]) {
			return
		}
		j.step.Reserve()
		j.gate.setDeferred(deferred[node], false)
		j.nodes.Refresh(deferred[node])
	}
}

// deferredGPUs returns the GPUs that have failed their required check, and are in service only because of the
// breaker. The map is keyed by node ID.
func (j *Judge) deferredGPUs() map[string][]string {
	byNode := make(map[string][]string)
	for _, uuid := range j.gate.deferred() {
		if node, gpu := j.locate(uuid); j.countsTowardBreaker(node) && gpu.Healthy {
			byNode[node] = append(byNode[node], uuid)
		}
	}
	return byNode
}

// withheldByCheck lists the GPUs that are out of service only because of their required check, and that count as
// inferred removals. It omits GPUs that also have a definite fault, or that an operator has quarantined.
func (j *Judge) withheldByCheck() []string {
	return slices.DeleteFunc(j.gate.inferred(), func(uuid string) bool {
		why, _ := j.gate.Reason(uuid)
		_, gpu := j.locate(uuid)
		return gpu.Reason != why
	})
}

// locate returns a GPU as the engine sees it, and its node's ID. Both are zero for an unknown GPU.
func (j *Judge) locate(uuid string) (string, cluster.GPU) {
	id, _, _ := j.nodes.Locate(uuid)
	if n := j.engine.Cluster().Node(id); n != nil {
		for _, gpu := range n.GPUs {
			if gpu.UUID == uuid {
				return id, gpu
			}
		}
	}
	return "", cluster.GPU{}
}

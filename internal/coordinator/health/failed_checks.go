package health

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// CheckFailed records why GPUs did not pass their required check, which is due again at retryAt, in Unix milliseconds.
// The check itself may be broken, so the GPUs stay out of service only if the breaker permits.
func (j *Judge) CheckFailed(uuids []string, why string, retryAt int64) {
	permitted := j.permits(uuids)
	j.gate.fail(uuids, why, retryAt)
	if !permitted {
		j.step.Note("GPUs enter service without passing the required check, because the health circuit breaker is open", "gpus", uuids, "why", why)
		j.gate.setDeferred(uuids, true)
	}
	j.nodes.Refresh(uuids)
}

// resumeChecks withholds deferred GPUs again, a node at a time, until the breaker refuses. Once the
// check is repaired, all of them are therefore checked. GPUs that a gang is using wait for a later turn.
func (j *Judge) resumeChecks() {
	deferred := j.deferredGPUs()
	for _, node := range step.SortedKeys(deferred) {
		idle := slices.DeleteFunc(deferred[node], j.inUse)
		if len(idle) == 0 {
			continue
		}
		if !j.permits(idle) {
			return
		}
		j.step.Reserve()
		j.gate.setDeferred(idle, false)
		j.nodes.Refresh(idle)
	}
}

// deferredGPUs lists, by node ID, the GPUs that have failed their required check and are in service only because of the breaker.
func (j *Judge) deferredGPUs() map[string][]string {
	byNode := make(map[string][]string)
	for _, uuid := range j.gate.deferred() {
		if node, _, _ := j.nodes.Locate(uuid); j.counts(node) {
			byNode[node] = append(byNode[node], uuid)
		}
	}
	return byNode
}

func (j *Judge) inUse(uuid string) bool {
	node, _, index := j.nodes.Locate(uuid)
	return j.engine.Cluster().Node(node).Used()&cluster.MaskOf([]int{index}) != 0
}

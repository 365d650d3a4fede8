package health

import (
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// breakerPercent is the percentage of the cluster's GPUs at which the circuit breaker stops inferred removals.
const breakerPercent = 10

// Breaker is the state of the circuit breaker.
type Breaker struct {
	// Removed counts the GPUs that are out of service for inferred faults. At Limit, no more are removed.
	Removed, Limit int
	// Open is true if Removed exceeds Limit. It is also true if they are equal, and a removal has been refused.
	Open bool
}

// Breaker returns the state of the circuit breaker.
func (j *Judge) Breaker() Breaker {
	b := Breaker{Removed: len(j.removedGPUs()), Limit: j.limit()}
	refused := j.step.Now().Before(j.refusedUntil) || len(j.suspectsInService()) > 0
	b.Open = b.Removed > b.Limit || b.Removed == b.Limit && refused
	return b
}

// permits reports whether the breaker allows these GPUs to be removed for an inferred fault. It permits any removal
// that starts below the limit, even if it ends above. Otherwise one quarantined GPU could keep a broken node of a
// small cluster in service.
func (j *Judge) permits(uuids []string) bool {
	removed := j.removedGPUs()
	for _, uuid := range uuids {
		if !removed[uuid] {
			return len(removed) < j.limit()
		}
	}
	return true
}

// limit returns breakerPercent of the cluster's GPUs, or the GPU count of its largest node if that is more.
func (j *Judge) limit() int {
	limit := max(1, j.engine.Cluster().GPUs(cluster.Total)*breakerPercent/100)
	for _, n := range j.engine.Cluster().Nodes() {
		limit = max(limit, len(n.GPUs))
	}
	return limit
}

// removedGPUs returns the UUIDs of the cluster's GPUs that are out of service for inferred faults.
func (j *Judge) removedGPUs() map[string]bool {
	uuids := j.withheldByCheck()
	for _, q := range j.quarantines.Unordered() {
		if q.Inferred() {
			uuids = append(uuids, q.UUID)
		}
	}
	removed := make(map[string]bool)
	for _, uuid := range uuids {
		if node, _, _ := j.nodes.Locate(uuid); j.countsTowardBreaker(node) {
			removed[uuid] = true
		}
	}
	for node := range j.exclusions {
		if j.hasAppliedExclusion(node) {
			for _, uuid := range j.gpusOf(node) {
				removed[uuid] = true
			}
		}
	}
	return removed
}

// countsTowardBreaker reports whether a node's GPUs count toward the breaker. They do not if the node is gone, or if
// an operator or Nomad has taken it out of service anyway.
func (j *Judge) countsTowardBreaker(node string) bool {
	n := j.engine.Cluster().Node(node)
	return n != nil && n.State != client.NodeDown && n.State != client.NodeDraining && n.State != client.NodeIneligible
}

// gpusOf returns the GPUs that excluding a node would take out of service.
func (j *Judge) gpusOf(node string) (uuids []string) {
	if !j.countsTowardBreaker(node) {
		return nil
	}
	for _, gpu := range j.engine.Cluster().Node(node).GPUs {
		uuids = append(uuids, gpu.UUID)
	}
	return uuids
}

func (j *Judge) logBreaker() {
	b := j.Breaker()
	switch {
	case b.Open && !j.loggedOpen:
		j.step.Log("health circuit breaker opened; no more GPUs are taken out of service for suspected faults", "removed", b.Removed, "limit", b.Limit)
	case !b.Open && j.loggedOpen:
		j.step.Log("health circuit breaker closed", "removed", b.Removed, "limit", b.Limit)
	}
	j.loggedOpen = b.Open
}

// Conditions returns a condition if the breaker is open.
func (j *Judge) Conditions() []ganginfo.Condition {
	b := j.Breaker()
	if !b.Open {
		return nil
	}
	problem := fmt.Sprintf("the health circuit breaker is open: %d GPUs are out of service for suspected faults, and gangd removes no more (limit: %d)", b.Removed, b.Limit)
	if suspects := j.suspectsInService(); len(suspects) > 0 {
		problem += "; still in service: " + j.describeSuspects(suspects)
	}
	return []ganginfo.Condition{{
		Where:   "cluster",
		Problem: problem,
		Remedy: "look for a common cause in `gangd nodes` and `gangd quarantine`, such as a broken health check or template; " +
			"to remove a faulty node yourself, run `nomad node eligibility -disable`",
	}}
}

// suspectsInService returns the evidence against each node whose removal the breaker has deferred, keyed by node ID.
func (j *Judge) suspectsInService() map[string]string {
	suspects := make(map[string]string)
	for node, uuids := range j.deferredGPUs() {
		record, _ := j.gate.Awaits(uuids[0])
		suspects[node] = "required check did not pass: " + record.Failure
	}
	for _, node := range j.deferredNodes() {
		suspects[node] = j.exclusions[node][0].why
	}
	return suspects
}

// describeSuspects names the first few nodes, each with its reason.
func (j *Judge) describeSuspects(suspects map[string]string) string {
	const maxNamed = 3
	ids := step.SortedKeys(suspects)
	var named []string
	for _, id := range ids[:min(len(ids), maxNamed)] {
		named = append(named, fmt.Sprintf("%s (%s)", j.nodes.Name(id), suspects[id]))
	}
	text := strings.Join(named, ", ")
	if more := len(ids) - maxNamed; more > 0 {
		text += fmt.Sprintf(" and %d more nodes", more)
	}
	return text
}

// deferredNodes lists the nodes that are in service only because of the breaker.
func (j *Judge) deferredNodes() (ids []string) {
	for _, id := range step.SortedKeys(j.exclusions) {
		if j.countsTowardBreaker(id) && !j.hasAppliedExclusion(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

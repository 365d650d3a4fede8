package nomad

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// evaluationWire holds the evaluation fields that both Nomad's list responses and its events contain.
type evaluationWire struct {
	JobID, TriggeredBy        string
	Status, StatusDescription string
	FailedTGAllocs            map[string]metricWire
}

// metricWire holds Nomad's metrics on why a task group could not be placed.
type metricWire struct {
	NodesEvaluated, NodesInPool int
	ConstraintFiltered          map[string]int
	ClassFiltered               map[string]int
	DimensionExhausted          map[string]int
	QuotaExhausted              []string
}

const (
	evaluationBlocked  = "blocked"
	evaluationFailed   = "failed"
	evaluationComplete = "complete"
	// triggerDeregister is the TriggeredBy value of the evaluation of a stopped job.
	triggerDeregister = "job-deregister"
)

// unplaced reports whether the evaluation failed to place the lane. A canceled evaluation does not count, although it
// keeps the metrics of an earlier failure.
func (e *evaluationWire) unplaced() bool {
	switch e.Status {
	case evaluationFailed, evaluationBlocked:
		return true
	case evaluationComplete:
		return len(e.FailedTGAllocs) > 0
	}
	return false
}

// mismatch reports whether the failure is specific to the template, and so implies nothing about the node's free
// capacity for other lanes. Any exhausted resource is on the pinned node, because the pin filters out all other
// nodes.
func (e *evaluationWire) mismatch() bool {
	hasAnyPrefix := func(text string, prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(text, p) })
	}
	for _, m := range e.FailedTGAllocs {
		for dimension := range m.DimensionExhausted {
			return !hasAnyPrefix(dimension, "cpu", "cores", "memory", "device", "max allocation")
		}
		for filter := range m.ConstraintFiltered {
			if !hasAnyPrefix(filter, "${node.unique.id} = ", "missing devices", "missing drivers", "computed class") {
				return true
			}
		}
	}
	return false
}

// reason describes the placement failure in one sentence, with Nomad's node counts.
func (e *evaluationWire) reason() string {
	if len(e.FailedTGAllocs) == 0 {
		return strings.TrimSuffix("Nomad cannot place it: "+cmp.Or(e.StatusDescription, e.Status), ".")
	}
	// A lane has one group.
	group := slices.Min(slices.Collect(maps.Keys(e.FailedTGAllocs)))
	return "Nomad cannot place it: " + e.FailedTGAllocs[group].describe()
}

func (m metricWire) describe() string {
	if m.NodesEvaluated == 0 {
		if m.NodesInPool == 0 {
			return "no node is in the template's node pool and datacenters"
		}
		return fmt.Sprintf("none of the %d nodes in the pool is ready and eligible", m.NodesInPool)
	}
	parts := []string{fmt.Sprintf("%d nodes evaluated", m.NodesEvaluated)}
	parts = append(parts, formatCounts("filtered by constraint %q", m.ConstraintFiltered)...)
	parts = append(parts, formatCounts("filtered by class %q", m.ClassFiltered)...)
	parts = append(parts, formatCounts("exhausted (%s)", m.DimensionExhausted)...)
	for _, quota := range m.QuotaExhausted {
		parts = append(parts, fmt.Sprintf("quota %s exhausted", quota))
	}
	return strings.Join(parts, ", ")
}

func formatCounts(format string, counts map[string]int) []string {
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d "+format, counts[reason], reason))
	}
	return parts
}

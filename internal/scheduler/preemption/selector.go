// Package preemption chooses the victims of a preemption: the set of running gangs
// with the least loss whose GPUs let the preemptor start. The caller decides which
// gangs are candidates and what stopping each one costs.
package preemption

import (
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Selector searches for victims. It is not safe for concurrent use.
type Selector struct {
	cluster   *cluster.Cluster
	placer    *placement.Placer
	calendar  *reservation.Calendar
	truncated uint64
	// Buffers that searches reuse.
	search    search
	releases  [][]release
	positions []int32
}

// NewSelector returns a selector that avoids the calendar's reservations.
func NewSelector(c *cluster.Cluster, p *placement.Placer, cal *reservation.Calendar) *Selector {
	return &Selector{cluster: c, placer: p, calendar: cal, search: search{spent: make(map[*Budget]float64)}}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

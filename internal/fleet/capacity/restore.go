package capacity

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Drains returns the nodes that must take no gangs between a failover and the first plan.
func (s State) Drains() (out []Drain) {
	for _, pool := range slices.Sorted(maps.Keys(s.Pools)) {
		members := s.Pools[pool].Members
		for _, id := range slices.Sorted(maps.Keys(members)) {
			if stage := members[id].Stage; stage == draining || stage == evicting || stage == released {
				out = append(out, Drain{Node: id, Evict: stage == evicting})
			}
		}
	}
	return out
}

// InService reports whether a node has become ready, and is not leaving.
func (s PoolState) InService(node string) bool {
	m, known := s.Members[node]
	return known && m.Stage == serving
}

// Validate rejects stored values that the planner cannot have written.
func (s PoolState) Validate() error {
	switch {
	case s.Failures < 0:
		return errors.New("negative failure count")
	case s.Delivered.GPUs < 0 || s.Delivered.GPUs > cluster.MaxGPUsPerNode || s.Delivered.GPUMemoryMiB < 0:
		return errors.New("node shape is out of range")
	case slices.ContainsFunc(s.Boots, func(d time.Duration) bool { return d < 0 || d > gang.MaxDuration }):
		return errors.New("boot time is out of range")
	}
	return nil
}

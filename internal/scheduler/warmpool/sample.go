package warmpool

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// Sample collects the GPUs that running and pending gangs request at one instant.
type Sample struct {
	capacity int
	tiers    []map[*fairshare.Account]map[cluster.Pool]int
}

// NewSample returns an empty sample for a cluster with the given numbers of tiers and GPUs.
func NewSample(tiers, capacity int) *Sample {
	return &Sample{capacity: capacity, tiers: make([]map[*fairshare.Account]map[cluster.Pool]int, tiers)}
}

// Add records a request. The zero Pool stands for gangs that need no warm lanes.
func (s *Sample) Add(tierIndex int, tenant *fairshare.Account, pool cluster.Pool, gpus int) {
	if s.tiers[tierIndex] == nil {
		s.tiers[tierIndex] = make(map[*fairshare.Account]map[cluster.Pool]int)
	}
	if s.tiers[tierIndex][tenant] == nil {
		s.tiers[tierIndex][tenant] = make(map[cluster.Pool]int)
	}
	s.tiers[tierIndex][tenant][pool] += gpus
}

// entitled returns the lanes to which each pool is entitled, for each tier together with the higher tiers. It divides
// the cluster by tier priority and then by max-min fair share. A long backlog therefore earns a model no more than
// its tenants' shares.
func (s *Sample) entitled() map[cluster.Pool][]float64 {
	lanes := make(map[cluster.Pool][]float64)
	left := float64(s.capacity)
	granted := make(map[*fairshare.Account]float64)
	for tierIndex, requests := range s.tiers {
		tenants := slices.SortedFunc(maps.Keys(requests), fairshare.ByName)
		totals := make([]float64, len(tenants))
		for i, t := range tenants {
			for _, gpus := range requests[t] {
				totals[i] += float64(gpus)
			}
		}
		for i, share := range fairshare.Divide(tenants, totals, max(0, left), granted) {
			left -= share
			for pool, gpus := range requests[tenants[i]] {
				if pool.Width == 0 || gpus == 0 {
					continue
				}
				if lanes[pool] == nil {
					lanes[pool] = make([]float64, len(s.tiers))
				}
				for r := tierIndex; r < len(s.tiers); r++ {
					lanes[pool][r] += share * float64(gpus) / totals[i] / float64(pool.Width)
				}
			}
		}
	}
	return lanes
}

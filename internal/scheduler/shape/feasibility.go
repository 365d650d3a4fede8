package shape

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Feasibility answers the questions about a request that depend only on the cluster: whether it could ever run, and
// what it lacks.
type Feasibility struct {
	Cluster *cluster.Cluster
	Placer  *placement.Placer
	Require defaultRequire
}

// Fits reports whether a size fits on the free GPUs.
func (f Feasibility) Fits(size *placement.Size) bool {
	return size.PerNode > 0 && f.Placer.HasNodes(&size.Request) &&
		(size.Warm == "" || f.HasFreeLanes(size.Lanes(), size.Members)) &&
		f.Placer.Fits(f.Placer.RelaxAvoid(size.Request), cluster.Free)
}

// FitsFree reports whether any size fits on the free GPUs.
func (f Feasibility) FitsFree(sizes []placement.Size) bool {
	for i := range sizes {
		if f.Fits(&sizes[i]) {
			return true
		}
	}
	return false
}

// HasNodes reports whether, for at least one size, enough nodes have enough free GPUs.
func (f Feasibility) HasNodes(sizes []placement.Size) bool {
	for i := range sizes {
		if f.Placer.HasNodes(&sizes[i].Request) {
			return true
		}
	}
	return false
}

// HasFreeLanes reports whether a pool may have free lanes on the given number of nodes. Only a false result is certain.
func (f Feasibility) HasFreeLanes(pool cluster.Lanes, nodes int) bool {
	for range f.Cluster.PoolNodes(pool, cluster.Free) {
		nodes--
		if nodes <= 0 {
			break
		}
	}
	return nodes <= 0
}

// FitsWarm reports whether any size of a shape fits on its free warm lanes.
func (f Feasibility) FitsWarm(s *Shape) bool {
	for _, size := range s.Sizes {
		size.Warm = s.Lane
		if f.Fits(&size) {
			return true
		}
	}
	return false
}

// UsableDomains lists the domains of the required level with enough usable nodes of a GPU model.
func (f Feasibility) UsableDomains(size *placement.Size, model string) (domains []*cluster.Domain) {
	f.Placer.Descend(f.Cluster.Root(), -1, size.Require,
		func(d *cluster.Domain) bool { return d.NodesWith(cluster.Usable, model, size.PerNode) >= size.Members },
		func(d *cluster.Domain) { domains = append(domains, d) })
	return domains
}

// LatestEnd returns when a gang would end at a size on the slowest cold GPUs, if it started after a delay.
func (f Feasibility) LatestEnd(t placement.Timing, size *placement.Size, delay time.Duration) int64 {
	var longest time.Duration
	for _, model := range f.Placer.ModelsFor(size.Request) {
		longest = max(longest, t.RunTime(*size, model))
	}
	return t.Now.Add(delay + t.Startup(false) + longest).UnixNano()
}

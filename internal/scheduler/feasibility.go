package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// feasibility answers questions about requests that need only the cluster: whether they
// could ever run, and what they lack.
type feasibility struct {
	cluster *cluster.Cluster
	placer  *placement.Placer
	require defaultRequire
}

// fits reports whether a size fits on the free GPUs.
func (f feasibility) fits(z *placement.Size) bool {
	return z.PerNode > 0 && f.placer.HasNodes(&z.Request) &&
		(z.Warm == "" || f.hasFreeLanes(z.Lanes(), z.Members)) &&
		f.placer.Fits(f.placer.Relax(z.Request), cluster.Free)
}

// fitsFree reports whether any size fits on the free GPUs.
func (f feasibility) fitsFree(sizes []placement.Size) bool {
	for i := range sizes {
		if f.fits(&sizes[i]) {
			return true
		}
	}
	return false
}

// hasNodes is false if too few nodes have enough free GPUs for every size.
func (f feasibility) hasNodes(sizes []placement.Size) bool {
	for i := range sizes {
		if f.placer.HasNodes(&sizes[i].Request) {
			return true
		}
	}
	return false
}

// hasFreeLanes is false if a pool certainly lacks free lanes on so many nodes.
func (f feasibility) hasFreeLanes(pool cluster.Lanes, nodes int) bool {
	for range f.cluster.PoolNodes(pool, cluster.Free) {
		if nodes--; nodes <= 0 {
			break
		}
	}
	return nodes <= 0
}

// fitsWarm reports whether any size of a shape fits on its free warm lanes.
func (f feasibility) fitsWarm(s *shape) bool {
	for _, z := range s.sizes {
		if z.Warm = s.lane; f.fits(&z) {
			return true
		}
	}
	return false
}

// usableDomains lists the domains of the required level with enough usable nodes of a GPU model.
func (f feasibility) usableDomains(z *placement.Size, model string) (domains []*cluster.Domain) {
	f.placer.Descend(f.cluster.Root(), -1, z.Require,
		func(d *cluster.Domain) bool { return d.NodesWith(cluster.Usable, model, z.PerNode) >= z.Members },
		func(d *cluster.Domain) { domains = append(domains, d) })
	return domains
}

// latestEnd is when a gang would end at a size, on any GPUs, if it started after a delay.
func (f feasibility) latestEnd(t placement.Timing, z *placement.Size, delay time.Duration) int64 {
	var longest time.Duration
	for _, model := range f.placer.ModelsFor(z.Request) {
		longest = max(longest, t.RunTime(*z, model))
	}
	return t.Now.Add(delay + t.Startup(false) + longest).UnixNano()
}

// CouldRun reports whether a gang could run at a size on the GPUs that are in service, if they were idle.
func (e *Engine) CouldRun(g Gang, gpus int) bool {
	r, err := e.shapes.request(g, gpus)
	return err == nil && e.placer.CouldRun(r.Grown())
}

// FitsUnevenly is like FitsOn for all known nodes, but lets each hold as many members as it has room for.
func (e *Engine) FitsUnevenly(s gang.Spec, allowed func(node string) bool) (fits bool) {
	s.MembersPerNode = 1
	r, _ := e.shapes.request(Gang{Spec: &s, Accepted: true}, s.GPUs)
	for _, model := range e.placer.ModelsFor(r) {
		e.placer.Descend(e.cluster.Root(), -1, r.Require, func(*cluster.Domain) bool { return !fits }, func(d *cluster.Domain) {
			room := 0
			for _, n := range e.placer.Eligible(d, r, model, cluster.Total) {
				for s.MembersPerNode = 1; allowed(n.ID) && s.MembersPerNode*r.PerNode <= len(n.GPUs) && n.Fits(cluster.Total, s.NodeNeed()); s.MembersPerNode++ {
					room++
				}
			}
			fits = room >= r.Members
		})
	}
	return fits
}

// FitsOn reports whether enough of the allowed nodes could run a gang without segments if they were idle.
func (e *Engine) FitsOn(s *gang.Spec, v cluster.View, allowed func(node string) bool) (fits bool) {
	r, _ := e.shapes.request(Gang{Spec: s, Accepted: true}, s.GPUs) // refuses only new gangs
	for _, model := range e.placer.ModelsFor(r) {
		large := func(d *cluster.Domain) bool { return !fits && d.NodesWith(v, model, r.PerNode) >= r.Members }
		e.placer.Descend(e.cluster.Root(), -1, r.Require, large, func(d *cluster.Domain) {
			fits = len(slices.DeleteFunc(e.placer.Eligible(d, r, model, v), func(n *cluster.Node) bool { return !allowed(n.ID) })) >= r.Members
		})
	}
	return fits
}

package capacity

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

// classKey is equal for gangs that can use the same nodes at the same speed.
type classKey struct {
	template, model, gpu     string
	requirements             string
	runtime                  gang.ImageRuntime
	gpus, perNode, memoryMiB int
	need                     gang.Need
	topology                 gang.Topology
	spot                     bool
	// excludedBy identifies the windows that keep the gangs off their nodes.
	excludedBy string
	// saveEvery is the checkpoint interval, which determines how much work is lost when a spot node is reclaimed.
	saveEvery time.Duration
}

func keyOf(g *scheduler.GangDemand) classKey {
	s := g.Spec
	k := classKey{
		template: s.Template, model: s.Model, gpu: s.GPU, gpus: g.GPUs, perNode: s.GPUsPerNode * s.Sharing(),
		memoryMiB: s.GPUMemoryMiB, need: s.NodeNeed(), topology: s.Topology, requirements: s.Overrides.RequirementsKey(), runtime: s.Runtime(),
		excludedBy: g.Excluded.Key,
	}
	if s.Checkpoint != nil {
		k.spot = true
		k.saveEvery = s.Checkpoint.Every
	}
	return k
}

// class caches, for one round, where the gangs with one classKey fit and what that costs.
type class struct {
	classKey
	sample *scheduler.GangDemand
	// width is the number of GPUs per member. Members that share a node count as one.
	width int
	// offers are the sources that fit, cheapest first.
	offers []offer
	// boot is the longest boot time among the offers.
	boot  time.Duration
	queue *machineQueue
	// feasible is set once the round has found machines with the right topology for one of the class's gangs.
	feasible bool
	// blocked is set once the round has failed to order nodes for one of the class's gangs. It holds the reason.
	blocked *Wait
}

// offer describes the speed and cost with which a source's nodes run a class.
type offer struct {
	*source
	// slots is the number of GPUs that a member occupies, including those that its CPU and memory needs leave unusable.
	slots int
	speed float64
	// workPerGPU is the work that each GPU does when the node is full of the class's members, relative to a GPU at speed 1.
	workPerGPU float64
	// cost is the price of one GPU-hour of work at speed 1.
	cost float64
}

func (r *round) classOf(g *scheduler.GangDemand) *class {
	key := keyOf(g)
	key.topology.Require = cmp.Or(key.topology.Require, r.Demand.Require)
	return r.classFor(key, g)
}

func (r *round) classFor(key classKey, g *scheduler.GangDemand) *class {
	if c := r.classes[key]; c != nil {
		return c
	}
	c := &class{classKey: key, sample: g}
	largest := 1
	for _, s := range r.sources {
		if c.accepts(s.shape) {
			largest = max(largest, s.shape.GPUs)
		}
	}
	c.width = max(1, min(g.GPUs, g.Spec.PerNode(largest)*g.Spec.Sharing()))
	for _, s := range r.sources {
		if o, fits := c.offerOf(s, r.Now); fits && (s.pool == nil || r.Allows == nil || r.Allows(g.Spec, s.pool.Name)) {
			c.offers = append(c.offers, o)
			c.boot = max(c.boot, s.boot)
		}
	}
	slices.SortStableFunc(c.offers, func(a, b offer) int { return cmp.Compare(a.cost, b.cost) })
	r.classes[key] = c
	return c
}

func (c *class) members() int { return max(1, (c.gpus+c.width-1)/c.width) }

func (c *class) accepts(s Shape) bool {
	return gpumodel.Matches(c.gpu, s.GPU) && c.memoryMiB <= gpumodel.NominalMemory(s.GPUMemoryMiB)
}

func (c *class) offerOf(s *source, now time.Time) (offer, bool) {
	o := offer{source: s, slots: s.shape.slots(c.width, c.need), speed: speedOn(c.sample, s.shape.GPU)}
	if !c.accepts(s.shape) || s.spot && !c.spot || o.slots > s.shape.GPUs {
		return o, false
	}
	work := float64(s.shape.GPUs/o.slots*c.width) * o.speed
	o.workPerGPU = work / float64(s.shape.GPUs)
	if s.pool != nil {
		o.cost = s.pool.Price / work
		if s.spot {
			o.cost *= 1 + s.pool.reclaimRate(now)*c.reclaimLoss(s.boot).Hours()
		}
	}
	return o, true
}

// reclaimLoss returns the node time that is wasted when a spot node is reclaimed. That is two boots (a temporary
// substitute and the replacement), a restart, and the work since the last checkpoint.
func (c *class) reclaimLoss(boot time.Duration) time.Duration {
	g := c.sample
	unsaved := min(g.Work, cmp.Or(c.saveEvery, g.Work)) / 2
	return 2*boot + max(g.Load, g.Spec.Checkpoint.Restore) + unsaved
}

func speedOn(g *scheduler.GangDemand, gpu string) float64 {
	return cmp.Or(gpumodel.Speed(g.Speed, gpu), 1)
}

// slots returns how many of this hardware's GPUs a member occupies. That is more than gpus if the member needs a
// larger share of the node's CPU or memory than of its GPUs.
func (s Shape) slots(gpus int, need gang.Need) int {
	share := func(need, have int) int {
		if have == 0 {
			return 0
		}
		return int(math.Ceil(float64(need*s.GPUs) / float64(have)))
	}
	return max(gpus, share(need.MemoryMiB, s.Allocatable.MemoryMiB), share(need.CPUMHz+need.Cores*s.CoreMHz, s.Allocatable.CPUMHz))
}

// fits reports whether a machine of an offer can run a member of a class.
func (r *round) fits(c *class, o *offer, m *machine) bool {
	if len(m.freeAfter) < o.slots || m.node != nil && !m.node.Accommodates(m.node.Capacity.Minus(m.node.Foreign), c.need) {
		return false
	}
	if m.node == nil {
		return true
	}
	return !c.sample.Excluded.Has(m.node) && (r.AllowsNode == nil || r.AllowsNode(c.sample.Spec, m.node))
}

func (s *source) orderable() bool { return s.pool != nil && s.pool.Max > 0 }

// spotLimited reports whether max_spot_share applies to an offer. It does not apply to gangs that no on-demand pool can run.
func (r *round) spotLimited(c *class, o *offer) bool {
	return o.spot && r.cfg.MaxSpotShare < 1 && slices.ContainsFunc(c.offers, func(o offer) bool { return !o.spot && o.orderable() })
}

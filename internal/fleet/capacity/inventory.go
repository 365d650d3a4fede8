package capacity

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// autoscalerDelay is how long the autoscaler may take to act on a new count.
	actuatorDelay = 30 * time.Second
	// removalTimeout is how long an emptied node may stay before it is reported as stuck.
	removalTimeout = 10 * time.Minute
	// orderExpiry is the time after which an abandoned order is assumed to have been canceled.
	orderExpiry = 24 * time.Hour
	// shapeExpiry is how long an empty pool keeps the hardware that it last delivered. After that, the planner
	// assumes the configured hardware again.
	shapeExpiry = 6 * time.Hour
	// maxProbes limits the extra orders that test a failing pool.
	maxProbes   = 3
	bootSamples = 7
	// reclaimDecay is the time constant of the measured reclaim rate.
	reclaimDecay = 6 * time.Hour
	// baseReclaimRate is the reclaim rate per node and hour that is assumed for every spot pool.
	baseReclaimRate = 1.0 / 24
)

// inventory tracks each machine of a pool from its order to its removal.
type inventory struct {
	Pool
	PoolState
	surplus lowWater
	// replacedNodes counts the registered nodes whose successors have already joined, as of this round.
	superseded int
	// uploadsSince is when the current unbroken series of uploads started, or zero.
	uploadsSince time.Time
	// orderReason and drainReason explain the latest order and the latest drain. Each is empty while no order or
	// drain is in progress.
	orderReason, drainReason string
}

func newInventory(p Pool, s PoolState) *inventory {
	v := &inventory{Pool: p, PoolState: s.clone()}
	if v.Members == nil {
		v.Members = make(map[string]Member)
	}
	if shape := (Shape{GPUs: p.GPUs, GPU: p.GPU, GPUMemoryMiB: p.GPUMemoryMiB, Room: p.Room}); v.Configured != shape || v.Delivered.GPUs <= 0 {
		v.Configured = shape
		v.Delivered = shape
	}
	return v
}

func shapeOf(n *cluster.Node) Shape {
	return Shape{GPUs: len(n.GPUs), GPU: n.Model, GPUMemoryMiB: n.MemoryMiB, Room: n.Capacity, CoreMHz: n.CoreMHz}
}

// committed returns the number of machines that the pool will have if every order arrives and no node is removed.
func (v *inventory) committed() int { return len(v.Members) - v.superseded + len(v.Orders) }

// wanted returns the node count to request from the autoscaler.
func (v *inventory) wanted() int {
	return v.committed() - v.countMembers(released) - v.countOrders(abandoned)
}

func (v *inventory) countMembers(stages ...Stage) (n int) {
	for _, m := range v.Members {
		if slices.Contains(stages, m.Stage) {
			n++
		}
	}
	return n
}

func (v *inventory) countOrders(status OrderStatus) (n int) {
	for _, o := range v.Orders {
		if o.Status == status {
			n++
		}
	}
	return n
}

// expected reports whether the planner still counts on the order being filled.
func (o Order) expected() bool { return o.Status != overdue && o.Status != abandoned }

func (v *inventory) findOrder(status OrderStatus) int {
	return slices.IndexFunc(v.Orders, func(o Order) bool { return o.Status == status })
}

// bootTime returns the median of the measured boot times and the configured one.
func (v *inventory) bootTime() time.Duration {
	all := append(slices.Clone(v.Boots), v.Boot)
	slices.Sort(all)
	return max(all[len(all)/2], time.Second)
}

func (v *inventory) timeout() time.Duration {
	return cmp.Or(v.OrderTimeout, v.bootTime()*3/2+actuatorDelay)
}

func (v *inventory) failing() bool { return v.Failures > 0 }

// recordFailure records a failed delivery and backs off. All failures within one backoff period count as one.
func (v *inventory) fail(now time.Time) {
	if !now.Before(v.RetryAt) {
		v.Failures++
		v.RetryAt = now.Add(v.timeout() << min(v.Failures, maxProbes))
	}
}

// mayProbe reports whether a failing pool is due for a test order. The pool's unfilled orders are not enough of a
// test, because they may be machines that have started and will never join.
func (v *inventory) mayProbe(now time.Time) bool {
	return v.failing() && !now.Before(v.RetryAt) && !slices.ContainsFunc(v.Orders, Order.expected) && v.countMembers(starting) == 0 &&
		(v.Failures <= maxProbes || len(v.Orders) == 0 || v.findOrder(abandoned) >= 0)
}

func (v *inventory) recentReclaims(now time.Time) float64 {
	return v.Reclaims * math.Exp(-max(0, now.Sub(v.ReclaimedAt).Hours())/reclaimDecay.Hours())
}

// reclaimRate returns the expected reclaims per node and hour.
func (v *inventory) reclaimRate(now time.Time) float64 {
	return baseReclaimRate + v.recentReclaims(now)/reclaimDecay.Hours()
}

// order raises the wanted count by one. The provider still holds the abandoned orders, so the new order replaces one
// of those if there is any.
func (v *inventory) order(now time.Time) {
	if i := v.findOrder(abandoned); i >= 0 {
		v.Orders = slices.Delete(v.Orders, i, i+1)
	}
	v.Orders = append(v.Orders, Order{At: now})
}

// abandon removes up to n overdue orders from the wanted count.
func (v *inventory) abandon(now time.Time, n int) {
	for i, o := range v.Orders {
		if o.Status == overdue && n > 0 {
			v.Orders[i] = Order{abandoned, now}
			n--
		}
	}
}

func (v *inventory) setStage(id string, s Stage, now time.Time) {
	if s == serving {
		now = time.Time{}
	}
	v.Members[id] = Member{Stage: s, Since: now}
}

// observe reconciles the records with the pool's nodes, which are sorted by ID. It returns the nodes that have become ready.
func (v *inventory) observe(now time.Time, nodes []Node, c *cluster.Cluster) (joined []string) {
	for _, id := range slices.Sorted(maps.Keys(v.Members)) {
		if _, present := slices.BinarySearchFunc(nodes, id, func(n Node, id string) int { return cmp.Compare(n.ID, id) }); !present {
			v.depart(now, id, nodes)
		}
	}
	adopting := len(v.Members) == 0 // Nodes that are first seen together do not replace each other.
	for _, n := range nodes {
		if _, known := v.Members[n.ID]; !known {
			if len(v.Orders) == 0 && !adopting {
				v.supersede(now, nodes)
			}
			v.register(now, n.ID)
		}
		if v.advance(now, n, c.Node(n.ID)) {
			joined = append(joined, n.ID)
		}
	}
	if len(joined) > 0 {
		v.Delivered = v.bestShape(nodes, c)
		v.DeliveredAt = now
	} else if len(nodes) == 0 && now.Sub(v.DeliveredAt) > shapeExpiry {
		v.Delivered = v.Configured
	}
	v.expireOrders(now, nodes)
	v.superseded = v.countMembers(replaced)
	return joined
}

// recordDeparture accounts for a node that is gone. Unless the autoscaler removed the node, the provider is expected
// to replace it.
func (v *inventory) depart(now time.Time, id string, nodes []Node) {
	stage := v.Members[id].Stage
	delete(v.Members, id)
	switch {
	case stage == released || stage == replaced:
	case stage == reclaimed:
		v.Orders = append(v.Orders, Order{overdue, now})
	case v.retain(nodes, now): // The autoscaler removed this node instead of the emptied one.
	default:
		v.Orders = append(v.Orders, Order{replacing, now})
	}
}

// returnToService takes back one node that was released no later than releasedBy. It reports whether there was such a node.
func (v *inventory) retain(nodes []Node, by time.Time) bool {
	for _, n := range nodes {
		if m := v.Members[n.ID]; m.Stage == released && n.Phase == Ready && !m.Since.After(by) {
			v.Members[n.ID] = Member{}
			return true
		}
	}
	return false
}

// markReplaced is called for a new node that has no order. It marks a lost node, if there is one, as replaced by the
// new node. A provider can replace a machine before Nomad marks the old one as down.
func (v *inventory) supersede(now time.Time, nodes []Node) {
	for _, n := range nodes {
		if n.Phase != Reclaimed && n.Phase != NotReady {
			continue
		}
		if m, known := v.Members[n.ID]; known && m.Stage != starting && m.Stage != released && m.Stage != replaced {
			v.setStage(n.ID, replaced, now)
			return
		}
	}
}

// register matches a new node with an order. A node without an order is adopted.
func (v *inventory) register(now time.Time, id string) {
	m := Member{Stage: starting, Since: now}
	for _, status := range []OrderStatus{replacing, renewed, placed, overdue, abandoned} {
		i := v.findOrder(status)
		if i < 0 {
			continue
		}
		switch status {
		case placed, overdue:
			m.Ordered = v.Orders[i].At
		case abandoned:
			m.Stage = released
			v.resume(now)
		}
		v.Orders = slices.Delete(v.Orders, i, i+1)
		break
	}
	v.Members[id] = m
}

// advance moves a node to its next stage, and reports whether it has become ready.
func (v *inventory) advance(now time.Time, n Node, seen *cluster.Node) (joined bool) {
	switch m := v.Members[n.ID]; {
	case m.Stage == released && (seen == nil || seen.GoneAt.IsZero()): // A released node stops responding when it is terminated, which is not a failure.
	case m.Stage == replaced:
		// A new machine on the same GPUs makes the old node look ready until that machine has registered.
		if n.Phase == Ready && now.Sub(m.Since) > v.timeout() {
			v.setStage(n.ID, serving, now)
		}
	case n.Phase == Reclaimed && m.Stage != reclaimed:
		v.Reclaims = v.recentReclaims(now) + 1/float64(len(v.Members))
		v.ReclaimedAt = now
		v.setStage(n.ID, reclaimed, now)
		v.fail(now)
	case m.Stage == reclaimed && n.Phase == Ready: // The provider withdrew its spot notice.
		v.setStage(n.ID, serving, now)
		v.resume(now)
	case m.Stage == starting && n.Phase == Ready && seen != nil && len(seen.GPUs) > 0:
		v.learnBoot(now, m.Ordered)
		v.setStage(n.ID, serving, now)
		v.resume(now)
		return true
	case m.Stage == starting && now.Sub(m.Since) > v.timeout()+n.Grace:
		v.setStage(n.ID, draining, now)
		v.fail(now)
	}
	return false
}

// learnBoot records a measured boot time. It ignores a very late delivery, which must have waited for the provider to
// have capacity.
func (v *inventory) learnBoot(now, ordered time.Time) {
	if took := now.Sub(ordered); took > 0 && took <= 2*v.timeout() && !v.ReclaimedAt.After(ordered.Add(-v.timeout())) {
		v.Boots = append(v.Boots[max(0, len(v.Boots)-bootSamples+1):], took)
	}
}

// bestShape returns the shape of the best node in service, so that one faulty machine does not define the pool.
func (v *inventory) bestShape(nodes []Node, c *cluster.Cluster) (best Shape) {
	for _, n := range nodes {
		if seen := c.Node(n.ID); seen != nil && v.Members[n.ID].Stage == serving {
			if s := shapeOf(seen); cmp.Or(s.GPUs-best.GPUs, s.GPUMemoryMiB-best.GPUMemoryMiB, s.Room.MemoryMiB-best.Room.MemoryMiB) > 0 {
				best = s
			}
		}
	}
	return best
}

// endBackoff ends a failing pool's backoff, and restarts the timeout of its overdue orders.
func (v *inventory) resume(now time.Time) {
	if !v.failing() {
		return
	}
	v.Failures = 0
	v.RetryAt = time.Time{}
	for i, o := range v.Orders {
		if o.Status == overdue {
			v.Orders[i] = Order{renewed, now}
		}
	}
}

// expireOrders marks late orders as overdue, and drops old abandoned orders. Late orders count as a failure of the
// pool, unless they are few.
func (v *inventory) expireOrders(now time.Time, nodes []Node) {
	cutoff := now.Add(-v.timeout())
	kept := v.Orders[:0]
	// A few machines that never join must not disable a pool that delivers the rest.
	tolerated := v.countOrders(renewed) <= max(maxProbes, len(v.Members)/10)
	few := v.fewOrdersLate(cutoff)
	for _, o := range v.Orders {
		if o.Status == abandoned && now.Sub(o.At) > orderExpiry {
			continue
		}
		if o.expected() && o.At.Before(cutoff) {
			if v.retain(nodes, now.Add(-removalTimeout)) { // The order and a release canceled out in the count, so the autoscaler did neither.
				continue
			}
			isolated := few && (o.Status == replacing || v.DeliveredAt.After(o.At))
			if !isolated && (o.Status != renewed || !tolerated) {
				v.fail(now)
			}
			o.Status = overdue
		}
		kept = append(kept, o)
	}
	v.Orders = kept
}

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
	autoscalerDelay = 30 * time.Second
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
	surplus recentMinimum
	// replacedNodes counts the registered nodes whose successors have already joined, as of this round.
	replacedNodes int
	// uploadsSince is when the current unbroken series of uploads started, or zero.
	uploadsSince time.Time
	// orderReason and drainReason explain the latest order and the latest drain. Each is empty while no order or
	// drain is in progress.
	orderReason, drainReason string
}

func newInventory(p Pool, s PoolState) *inventory {
	inv := &inventory{Pool: p, PoolState: s.clone()}
	if inv.Members == nil {
		inv.Members = make(map[string]Member)
	}
	if shape := (Shape{GPUs: p.GPUs, GPU: p.GPU, GPUMemoryMiB: p.GPUMemoryMiB, Allocatable: p.Allocatable}); inv.Configured != shape || inv.Delivered.GPUs <= 0 {
		inv.Configured = shape
		inv.Delivered = shape
	}
	return inv
}

func shapeOf(n *cluster.Node) Shape {
	return Shape{GPUs: len(n.GPUs), GPU: n.Model, GPUMemoryMiB: n.MemoryMiB, Allocatable: n.Capacity, CoreMHz: n.CoreMHz}
}

// committed returns the number of machines that the pool will have if every order arrives and no node is removed.
func (inv *inventory) committed() int { return len(inv.Members) - inv.replacedNodes + len(inv.Orders) }

// wanted returns the node count to request from the autoscaler.
func (inv *inventory) wanted() int {
	return inv.committed() - inv.countNodes(released) - inv.countOrders(abandoned)
}

func (inv *inventory) countNodes(stages ...Stage) (n int) {
	for _, m := range inv.Members {
		if slices.Contains(stages, m.Stage) {
			n++
		}
	}
	return n
}

func (inv *inventory) countOrders(status OrderStatus) (n int) {
	for _, o := range inv.Orders {
		if o.Status == status {
			n++
		}
	}
	return n
}

// expected reports whether the planner still counts on the order being filled.
func (o Order) expected() bool { return o.Status != overdue && o.Status != abandoned }

func (inv *inventory) findOrder(status OrderStatus) int {
	return slices.IndexFunc(inv.Orders, func(o Order) bool { return o.Status == status })
}

// bootTime returns the median of the measured boot times and the configured one.
func (inv *inventory) bootTime() time.Duration {
	all := append(slices.Clone(inv.Boots), inv.Boot)
	slices.Sort(all)
	return max(all[len(all)/2], time.Second)
}

func (inv *inventory) timeout() time.Duration {
	return cmp.Or(inv.OrderTimeout, inv.bootTime()*3/2+autoscalerDelay)
}

func (inv *inventory) failing() bool { return inv.Failures > 0 }

// recordFailure records a failed delivery and backs off. All failures within one backoff period count as one.
func (inv *inventory) recordFailure(now time.Time) {
	if !now.Before(inv.RetryAt) {
		inv.Failures++
		inv.RetryAt = now.Add(inv.timeout() << min(inv.Failures, maxProbes))
	}
}

// mayProbe reports whether a failing pool is due for a test order. The pool's unfilled orders are not enough of a
// test, because they may be machines that have started and will never join.
func (inv *inventory) mayProbe(now time.Time) bool {
	return inv.failing() && !now.Before(inv.RetryAt) && !slices.ContainsFunc(inv.Orders, Order.expected) && inv.countNodes(starting) == 0 &&
		(inv.Failures <= maxProbes || len(inv.Orders) == 0 || inv.findOrder(abandoned) >= 0)
}

func (inv *inventory) recentReclaims(now time.Time) float64 {
	return inv.Reclaims * math.Exp(-max(0, now.Sub(inv.ReclaimedAt).Hours())/reclaimDecay.Hours())
}

// reclaimRate returns the expected reclaims per node and hour.
func (inv *inventory) reclaimRate(now time.Time) float64 {
	return baseReclaimRate + inv.recentReclaims(now)/reclaimDecay.Hours()
}

// order raises the wanted count by one. The provider still holds the abandoned orders, so the new order replaces one
// of those if there is any.
func (inv *inventory) order(now time.Time) {
	if i := inv.findOrder(abandoned); i >= 0 {
		inv.Orders = slices.Delete(inv.Orders, i, i+1)
	}
	inv.Orders = append(inv.Orders, Order{At: now})
}

// abandon removes up to n overdue orders from the wanted count.
func (inv *inventory) abandon(now time.Time, n int) {
	for i, o := range inv.Orders {
		if o.Status == overdue && n > 0 {
			inv.Orders[i] = Order{abandoned, now}
			n--
		}
	}
}

func (inv *inventory) setStage(id string, s Stage, now time.Time) {
	if s == serving {
		now = time.Time{}
	}
	inv.Members[id] = Member{Stage: s, Since: now}
}

// observe reconciles the records with the pool's nodes, which are sorted by ID. It returns the nodes that have become ready.
func (inv *inventory) observe(now time.Time, nodes []Node, c *cluster.Cluster) (joined []string) {
	for _, id := range slices.Sorted(maps.Keys(inv.Members)) {
		if _, present := slices.BinarySearchFunc(nodes, id, func(n Node, id string) int { return cmp.Compare(n.ID, id) }); !present {
			inv.recordDeparture(now, id, nodes)
		}
	}
	adopting := len(inv.Members) == 0 // Nodes that are first seen together do not replace each other.
	for _, n := range nodes {
		if _, known := inv.Members[n.ID]; !known {
			if len(inv.Orders) == 0 && !adopting {
				inv.markReplaced(now, nodes)
			}
			inv.register(now, n.ID)
		}
		if inv.advance(now, n, c.Node(n.ID)) {
			joined = append(joined, n.ID)
		}
	}
	if len(joined) > 0 {
		inv.Delivered = inv.bestShape(nodes, c)
		inv.DeliveredAt = now
	} else if len(nodes) == 0 && now.Sub(inv.DeliveredAt) > shapeExpiry {
		inv.Delivered = inv.Configured
	}
	inv.expireOrders(now, nodes)
	inv.replacedNodes = inv.countNodes(replaced)
	return joined
}

// recordDeparture accounts for a node that is gone. Unless the autoscaler removed the node, the provider is expected
// to replace it.
func (inv *inventory) recordDeparture(now time.Time, id string, nodes []Node) {
	stage := inv.Members[id].Stage
	delete(inv.Members, id)
	switch {
	case stage == released || stage == replaced:
	case stage == reclaimed:
		inv.Orders = append(inv.Orders, Order{overdue, now})
	case inv.returnToService(nodes, now): // The autoscaler removed this node instead of the emptied one.
	default:
		inv.Orders = append(inv.Orders, Order{replacing, now})
	}
}

// returnToService takes back one node that was released no later than releasedBy. It reports whether there was such a node.
func (inv *inventory) returnToService(nodes []Node, releasedBy time.Time) bool {
	for _, n := range nodes {
		if m := inv.Members[n.ID]; m.Stage == released && n.Phase == Ready && !m.Since.After(releasedBy) {
			inv.Members[n.ID] = Member{}
			return true
		}
	}
	return false
}

// markReplaced is called for a new node that has no order. It marks a lost node, if there is one, as replaced by the
// new node. A provider can replace a machine before Nomad marks the old one as down.
func (inv *inventory) markReplaced(now time.Time, nodes []Node) {
	for _, n := range nodes {
		if n.Phase != Reclaimed && n.Phase != NotReady {
			continue
		}
		if m, known := inv.Members[n.ID]; known && m.Stage != starting && m.Stage != released && m.Stage != replaced {
			inv.setStage(n.ID, replaced, now)
			return
		}
	}
}

// register matches a new node with an order. A node without an order is adopted.
func (inv *inventory) register(now time.Time, id string) {
	m := Member{Stage: starting, Since: now}
	for _, status := range []OrderStatus{replacing, renewed, placed, overdue, abandoned} {
		i := inv.findOrder(status)
		if i < 0 {
			continue
		}
		switch status {
		case placed, overdue:
			m.Ordered = inv.Orders[i].At
		case abandoned:
			m.Stage = released
			inv.endBackoff(now)
		}
		inv.Orders = slices.Delete(inv.Orders, i, i+1)
		break
	}
	inv.Members[id] = m
}

// advance moves a node to its next stage, and reports whether it has become ready.
func (inv *inventory) advance(now time.Time, n Node, clusterNode *cluster.Node) (joined bool) {
	switch m := inv.Members[n.ID]; {
	case m.Stage == released && (clusterNode == nil || clusterNode.GoneAt.IsZero()):
		// A released node stops responding when it is terminated, which is not a failure.
	case m.Stage == replaced:
		// A new machine on the same GPUs makes the old node look ready until that machine has registered.
		if n.Phase == Ready && now.Sub(m.Since) > inv.timeout() {
			inv.setStage(n.ID, serving, now)
		}
	case n.Phase == Reclaimed && m.Stage != reclaimed:
		inv.Reclaims = inv.recentReclaims(now) + 1/float64(len(inv.Members))
		inv.ReclaimedAt = now
		inv.setStage(n.ID, reclaimed, now)
		inv.recordFailure(now)
	case m.Stage == reclaimed && n.Phase == Ready: // The provider withdrew its spot notice.
		inv.setStage(n.ID, serving, now)
		inv.endBackoff(now)
	case m.Stage == starting && n.Phase == Ready && clusterNode != nil && len(clusterNode.GPUs) > 0:
		inv.learnBoot(now, m.Ordered)
		inv.setStage(n.ID, serving, now)
		inv.endBackoff(now)
		return true
	case m.Stage == starting && now.Sub(m.Since) > inv.timeout()+n.Grace:
		inv.setStage(n.ID, draining, now)
		inv.recordFailure(now)
	}
	return false
}

// learnBoot records a measured boot time. It ignores a very late delivery, which must have waited for the provider to
// have capacity.
func (inv *inventory) learnBoot(now, ordered time.Time) {
	if took := now.Sub(ordered); took > 0 && took <= 2*inv.timeout() && !inv.ReclaimedAt.After(ordered.Add(-inv.timeout())) {
		inv.Boots = append(inv.Boots[max(0, len(inv.Boots)-bootSamples+1):], took)
	}
}

// bestShape returns the shape of the best node in service, so that one faulty machine does not define the pool.
func (inv *inventory) bestShape(nodes []Node, c *cluster.Cluster) (best Shape) {
	for _, n := range nodes {
		if clusterNode := c.Node(n.ID); clusterNode != nil && inv.Members[n.ID].Stage == serving {
			if s := shapeOf(clusterNode); cmp.Or(s.GPUs-best.GPUs, s.GPUMemoryMiB-best.GPUMemoryMiB, s.Allocatable.MemoryMiB-best.Allocatable.MemoryMiB) > 0 {
				best = s
			}
		}
	}
	return best
}

// endBackoff ends a failing pool's backoff, and restarts the timeout of its overdue orders.
func (inv *inventory) endBackoff(now time.Time) {
	if !inv.failing() {
		return
	}
	inv.Failures = 0
	inv.RetryAt = time.Time{}
	for i, o := range inv.Orders {
		if o.Status == overdue {
			inv.Orders[i] = Order{renewed, now}
		}
	}
}

// expireOrders marks late orders as overdue, and drops old abandoned orders. Late orders count as a failure of the
// pool, unless they are few.
func (inv *inventory) expireOrders(now time.Time, nodes []Node) {
	cutoff := now.Add(-inv.timeout())
	kept := inv.Orders[:0]
	// A few machines that never join must not disable a pool that delivers the rest.
	tolerated := inv.countOrders(renewed) <= max(maxProbes, len(inv.Members)/10)
	fewLate := inv.fewOrdersLate(cutoff)
	for _, o := range inv.Orders {
		if o.Status == abandoned && now.Sub(o.At) > orderExpiry {
			continue
		}
		if o.expected() && o.At.Before(cutoff) {
			// The order and a release canceled out in the count, so the autoscaler did neither.
			if inv.returnToService(nodes, now.Add(-removalTimeout)) {
				continue
			}
			isolated := fewLate && (o.Status == replacing || inv.DeliveredAt.After(o.At))
			if !isolated && (o.Status != renewed || !tolerated) {
				inv.recordFailure(now)
			}
			o.Status = overdue
		}
		kept = append(kept, o)
	}
	inv.Orders = kept
}

package capacity

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// faultStates are the states of a node that is unusable for a reason other than an operator's request.
var faultStates = []cluster.NodeState{client.NodeUnhealthy, client.NodeUnknown, client.NodeSilent}

// drainFaulty removes the empty nodes that have been unusable for longer than the order timeout. Faults in more than
// a fifth of a pool suggest an outage that new nodes would share. In that case it removes the nodes only if no gang
// is pending.
func (r *round) drainFaulty(inv *inventory) {
	faulty, leaving := r.trackFaults(inv)
	limit := len(faulty)
	if limit+leaving > max(1, len(inv.Members)/5) {
		if len(r.Demand.Pending) > 0 {
			return
		}
		limit = inv.wantedAfterDrains() - inv.Min
	}
	for _, id := range faulty {
		if limit > 0 && r.Now.Sub(inv.Members[id].Since) > inv.timeout() && r.Demand.Cluster.Node(id).Used() == 0 {
			inv.setStage(id, draining, r.Now)
			inv.drainReason = "faulty nodes are leaving"
			limit--
		}
	}
}

// trackFaults lists the faulty nodes in service, counts those that are being removed, and records when each fault started.
func (r *round) trackFaults(inv *inventory) (faulty []string, leaving int) {
	for _, n := range r.nodes[inv.Name] {
		m := inv.Members[n.ID]
		clusterNode := r.Demand.Cluster.Node(n.ID)
		unusable := n.Phase == NotReady && !n.Foreign && clusterNode != nil && slices.Contains(faultStates, clusterNode.State)
		if m.Stage != serving {
			if unusable {
				leaving++
			}
			continue
		}
		if !unusable {
			m.Since = time.Time{}
		} else {
			faulty = append(faulty, n.ID)
			if m.Since.IsZero() {
				m.Since = r.Now
			}
		}
		inv.Members[n.ID] = m
	}
	return faulty, leaving
}

// fewOrdersLate reports whether the orders from before cutoff are few enough to indicate faulty machines, rather than
// a provider without capacity.
func (inv *inventory) fewOrdersLate(cutoff time.Time) bool {
	allowed := len(inv.Members) / 10
	if !inv.Spot && len(inv.Members) > 0 {
		allowed = max(1, allowed)
	}
	for _, o := range inv.Orders {
		if o.At.Before(cutoff) {
			allowed--
		}
	}
	return allowed >= 0
}

// abandonForStuck abandons one overdue order for each released node that the autoscaler has not removed. The
// autoscaler may have removed a reclaimed or faulty node instead. The planner then expects a replacement for that
// node, which will never come.
func (inv *inventory) abandonForStuck(now time.Time) {
	stuck := 0
	for _, m := range inv.Members {
		if m.Stage == released && now.Sub(m.Since) > removalTimeout {
			stuck++
		}
	}
	if stuck > 0 {
		inv.abandon(now, min(stuck-inv.countOrders(abandoned), inv.wantedAfterDrains()-inv.Min))
	}
}

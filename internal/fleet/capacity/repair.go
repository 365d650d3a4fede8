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
func (r *round) drainFaulty(v *inventory) {
	faulty, leaving := r.trackFaults(v)
	limit := len(faulty)
	if limit+leaving > max(1, len(v.Members)/5) {
		if len(r.Demand.Pending) > 0 {
			return
		}
		limit = v.staying() - v.Min
	}
	for _, id := range faulty {
		if limit > 0 && r.Now.Sub(v.Members[id].Since) > v.timeout() && r.Demand.Cluster.Node(id).Used() == 0 {
			v.setStage(id, draining, r.Now)
			v.drainReason = "faulty nodes are leaving"
			limit--
		}
	}
}

// trackFaults lists the faulty nodes in service, counts those that are being removed, and records when each fault started.
func (r *round) trackFaults(v *inventory) (faulty []string, leaving int) {
	for _, n := range r.nodes[v.Name] {
		m := v.Members[n.ID]
		seen := r.Demand.Cluster.Node(n.ID)
		unusable := n.Phase == NotReady && !n.Foreign && seen != nil && slices.Contains(faultStates, seen.State)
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
		v.Members[n.ID] = m
	}
	return faulty, leaving
}

// fewOrdersLate reports whether the orders from before cutoff are few enough to indicate faulty machines, rather than
// a provider without capacity.
func (v *inventory) fewOrdersLate(cutoff time.Time) bool {
	allowed := len(v.Members) / 10
	if !v.Spot && len(v.Members) > 0 {
		allowed = max(1, allowed)
	}
	for _, o := range v.Orders {
		if o.At.Before(cutoff) {
			allowed--
		}
	}
	return allowed >= 0
}

// abandonForStuck abandons one overdue order for each released node that the autoscaler has not removed. The
// autoscaler may have removed a reclaimed or faulty node instead. The planner then expects a replacement for that
// node, which will never come.
func (v *inventory) abandonForStuck(now time.Time) {
	stuck := 0
	for _, m := range v.Members {
		if m.Stage == released && now.Sub(m.Since) > removalTimeout {
			stuck++
		}
	}
	if stuck > 0 {
		v.abandon(now, min(stuck-v.countOrders(abandoned), v.staying()-v.Min))
	}
}

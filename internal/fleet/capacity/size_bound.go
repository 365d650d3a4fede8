package capacity

import (
	"maps"
	"time"
)

// purgeTimeout is how long after a drained node goes down its purge is attributed to the autoscaler.
const purgeTimeout = 20 * time.Minute

// confirmRemovals lowers SizeBound for each released node that was purged. The autoscaler purges a node once
// the provider has removed it, whereas a node that only goes down may still be in the provider's count.
func (v *inventory) confirmRemovals(now time.Time, nodes []Node, purged map[string]bool) {
	maps.DeleteFunc(v.drained, func(_ string, seen time.Time) bool { return now.Sub(seen) > purgeTimeout })
	// While nodes are pending, an autoscaler without the guard may have set the count to the bound again.
	pending := len(v.Orders) > v.countOrders(abandoned) || v.countMembers(starting) > 0 || len(v.Orders) > 0 && !v.uploadsSince.IsZero()
	for id := range purged {
		if _, drained := v.drained[id]; !pending && (drained || v.Members[id].Stage == released) {
			v.SizeBound--
		}
		delete(v.drained, id)
	}
	for _, n := range nodes {
		if n.Ineligible && v.Members[n.ID].Stage == released {
			v.drained[n.ID] = now
		} else {
			delete(v.drained, n.ID)
		}
	}
}

// raiseSizeBound covers a count that is about to be published, and machines that were added by hand.
func (v *inventory) raiseSizeBound(wanted int) int {
	v.SizeBound = max(v.SizeBound, wanted, len(v.Members)-v.countMembers(replaced, reclaimed))
	return v.SizeBound
}

package capacity

// confirmRemovals lowers SizeBound by the machines that the autoscaler has removed. A node that leaves
// in any other way may still be in the provider's count.
func (v *inventory) confirmRemovals(removed int) {
	// While nodes are pending, an autoscaler without the guard may have set the count to the bound again.
	pending := len(v.Orders) > v.countOrders(abandoned) || v.countMembers(starting) > 0 || len(v.Orders) > 0 && !v.uploadsSince.IsZero()
	if !pending {
		v.SizeBound -= removed
	}
}

// raiseSizeBound covers a count that is about to be published, and machines that were added by hand.
func (v *inventory) raiseSizeBound(wanted int) int {
	v.SizeBound = max(v.SizeBound, wanted, len(v.Members)-v.countMembers(replaced, reclaimed))
	return v.SizeBound
}

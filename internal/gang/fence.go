package gang

import "fmt"

// Fence identifies a leader's term. It consists of the cluster's epoch and the ModifyIndex of the Consul write that
// acquired the leader's lock. Every write and order carries a fence, so that the writes and orders of a deposed
// leader can be rejected.
type Fence struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
}

// Before reports whether f is an earlier term than g.
func (f Fence) Before(g Fence) bool {
	return f.Epoch < g.Epoch || f.Epoch == g.Epoch && f.Index < g.Index
}

func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Epoch, f.Index) }

// EpochKey is the Consul key of the cluster's epoch, which is a number. Writing it ends the current leader's term,
// and the next term has the new epoch.
const EpochKey = "epoch"

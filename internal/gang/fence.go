package gang

import "fmt"

// Fence identifies a leader's term. It is the cluster's epoch, and Consul's ModifyIndex of the write that acquired
// the lock. Every write and order carries it, so that those of a deposed leader can be rejected.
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

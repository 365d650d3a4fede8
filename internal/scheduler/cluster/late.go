package cluster

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// setLate updates the list of late nodes. It must be called before the node's Spec changes.
func (c *Cluster) setLate(n *Node, late bool) {
	switch {
	case late && !n.Late:
		c.late = append(c.late, n)
	case n.Late && !late:
		c.late = slices.DeleteFunc(c.late, func(other *Node) bool { return other == n })
	}
}

// HasLateNodes reports whether any node is late.
func (c *Cluster) HasLateNodes() bool { return len(c.late) > 0 }

// ExpectsIdleGPUs reports whether a late node has unused GPUs of a requested model.
func (c *Cluster) ExpectsIdleGPUs(model string) bool {
	return slices.ContainsFunc(c.late, func(n *Node) bool {
		return n.healthy&^n.used != 0 && gang.GPUMatches(model, n.Model)
	})
}

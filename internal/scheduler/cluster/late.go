package cluster

import (
	"slices"

	"github.com/gangd/gangd/internal/gang/gpumodel"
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

// ExpectsNode reports whether one of the allowed nodes is late (Spec.Late), and has GPUs of the requested model.
func (c *Cluster) ExpectsNode(model string, allowed func(id string) bool) bool {
	return slices.ContainsFunc(c.late, func(n *Node) bool {
		return len(n.GPUs) > 0 && gpumodel.Matches(model, n.Model) && allowed(n.ID)
	})
}

// ExpectsIdleGPUs reports whether a late node (Spec.Late) has unused GPUs of the requested model.
func (c *Cluster) ExpectsIdleGPUs(model string) bool {
	return slices.ContainsFunc(c.late, func(n *Node) bool {
		return n.healthy&^n.used != 0 && gpumodel.Matches(model, n.Model)
	})
}

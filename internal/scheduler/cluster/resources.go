package cluster

import "github.com/gangd/gangd/internal/gang"

// Resources is an amount of CPU and memory.
type Resources struct {
	CPUMHz    int `json:"cpu_mhz"`
	MemoryMiB int `json:"memory_mib"`
}

// Plus returns the sum of r and o.
func (r Resources) Plus(o Resources) Resources {
	return Resources{r.CPUMHz + o.CPUMHz, r.MemoryMiB + o.MemoryMiB}
}

// Minus returns r less o.
func (r Resources) Minus(o Resources) Resources {
	return Resources{r.CPUMHz - o.CPUMHz, r.MemoryMiB - o.MemoryMiB}
}

// Cost converts a need to CPU and memory on this node, counting whole cores at the node's core speed.
func (n *Node) Cost(need gang.Need) Resources {
	return Resources{need.CPUMHz + need.Cores*n.CoreMHz, need.MemoryMiB}
}

// Remaining returns the node's available CPU and memory in a view. The result is negative if the node is
// overcommitted, and meaningless if Capacity is unknown.
func (n *Node) Remaining(v View) Resources {
	left := n.Capacity
	if v != Total {
		left = left.Minus(n.Foreign)
	}
	if v == Free {
		left = left.Minus(n.Cost(n.held))
	}
	return left
}

// Accommodates reports whether needs fit into the available resources. A resource imposes no limit if the node's
// capacity for it is unknown, or if none of it is needed.
func (n *Node) Accommodates(available Resources, needs gang.Need) bool {
	cost := n.Cost(needs)
	return (n.Capacity.CPUMHz == 0 || cost.CPUMHz == 0 || cost.CPUMHz <= available.CPUMHz) &&
		(n.Capacity.MemoryMiB == 0 || cost.MemoryMiB == 0 || cost.MemoryMiB <= available.MemoryMiB)
}

// Fits reports whether the node has enough CPU and memory for one member in a view.
func (n *Node) Fits(v View, need gang.Need) bool {
	return need == gang.Need{} || n.Accommodates(n.Remaining(v), need)
}

// Tight reports whether the node may run out of CPU or memory before it runs out of GPUs.
func (n *Node) Tight() bool { return n.tight }

// Tight returns the number of tight nodes of a GPU model. If there are none, GPUs alone decide what fits.
func (c *Cluster) Tight(model string) int { return c.tight[model] }

// AddNeed registers the CPU and memory that a pending or running member needs, given its number of GPUs. The need
// stays registered until RemoveNeed is called. The largest registered need per GPU decides which nodes are tight,
// because no member uses more than that for each of its GPUs.
func (c *Cluster) AddNeed(need gang.Need, gpus int) {
	if need == (gang.Need{}) {
		return
	}
	perGPU := needPerGPU(need, gpus)
	c.needs[perGPU]++
	c.setMaxNeed(maxOfNeeds(c.maxNeed, perGPU))
}

// RemoveNeed undoes AddNeed. Nodes stay tight until RefreshTight, because the same need is usually added again right away.
func (c *Cluster) RemoveNeed(need gang.Need, gpus int) {
	if need == (gang.Need{}) {
		return
	}
	perGPU := needPerGPU(need, gpus)
	c.needs[perGPU]--
	if c.needs[perGPU] > 0 {
		return
	}
	delete(c.needs, perGPU)
	c.maxNeedStale = true
}

// RefreshTight recomputes which nodes are tight from the needs that are still registered.
func (c *Cluster) RefreshTight() {
	if !c.maxNeedStale {
		return
	}
	c.maxNeedStale = false
	var maxNeed gang.Need
	for perGPU := range c.needs { // The map has about one entry for each template.
		maxNeed = maxOfNeeds(maxNeed, perGPU)
	}
	c.setMaxNeed(maxNeed)
}

// needPerGPU divides a member's need by its GPUs, rounding up.
func needPerGPU(need gang.Need, gpus int) gang.Need {
	up := func(n int) int { return (n + gpus - 1) / gpus }
	return gang.Need{CPUMHz: up(need.CPUMHz), Cores: up(need.Cores), MemoryMiB: up(need.MemoryMiB)}
}

func maxOfNeeds(a, b gang.Need) gang.Need {
	return gang.Need{CPUMHz: max(a.CPUMHz, b.CPUMHz), Cores: max(a.Cores, b.Cores), MemoryMiB: max(a.MemoryMiB, b.MemoryMiB)}
}

func (c *Cluster) setMaxNeed(maxNeed gang.Need) {
	if maxNeed == c.maxNeed {
		return
	}
	c.maxNeed = maxNeed
	for _, n := range c.nodes {
		c.updateTight(n)
	}
}

// CoversNeed reports whether the need of a member with the given GPUs is within the largest registered need per GPU.
func (c *Cluster) CoversNeed(need gang.Need, gpus int) bool {
	return need.CPUMHz <= gpus*c.maxNeed.CPUMHz && need.Cores <= gpus*c.maxNeed.Cores && need.MemoryMiB <= gpus*c.maxNeed.MemoryMiB
}

// updateTight recomputes whether a node is tight.
func (c *Cluster) updateTight(n *Node) {
	c.clearTight(n)
	gpus := (n.All() | n.used).Count()
	maxNeed := gang.Need{CPUMHz: gpus * c.maxNeed.CPUMHz, Cores: gpus * c.maxNeed.Cores, MemoryMiB: gpus * c.maxNeed.MemoryMiB}
	n.tight = !n.Fits(Usable, maxNeed)
	if n.tight {
		c.tight[n.Model]++
		n.tightAs = n.Model
	}
}

// clearTight removes a node from the count of tight nodes.
func (c *Cluster) clearTight(n *Node) {
	if n.tight {
		n.tight = false
		c.tight[n.tightAs]--
	}
}

package cluster

import "slices"

// Locality is how close together a member's GPUs are: in one NVLink island, on one NUMA node, both or neither. Lower
// values are better.
type Locality uint8

const (
	SameIslandAndNUMA Locality = iota
	SameIsland
	SameNUMA
	SameNode
)

var wholeNode = []Mask{^Mask(0)}

// partition divides a node's GPUs into groups, ordered by their lowest GPU.
type partition struct {
	groups []Mask
	widest int
}

func partitionBy[K comparable](gpus []GPU, key func(GPU) K) (p partition) {
	var keys []K
	for _, g := range gpus {
		at := slices.Index(keys, key(g))
		if at < 0 {
			at = len(keys)
			keys = append(keys, key(g))
			p.groups = append(p.groups, 0)
		}
		p.groups[at] |= 1 << g.Index
		p.widest = max(p.widest, p.groups[at].Count())
	}
	return p
}

// Groups returns the sets of GPUs within which a member of k GPUs has locality l. NUMA is ignored for a member that
// is larger than any NUMA group. Whole-node members therefore have the best locality, and the search for them stops
// early.
func (n *Node) Groups(l Locality, k int) []Mask {
	switch {
	case l == SameIslandAndNUMA && k <= n.islandsByNUMA.widest:
		return n.islandsByNUMA.groups
	case l <= SameIsland:
		return n.islands
	case l == SameNUMA && k <= n.numa.widest:
		return n.numa.groups
	}
	return wholeNode
}

// HasLocality reports whether a set of GPUs lies within one group of locality l.
func (n *Node) HasLocality(l Locality, gpus Mask) bool {
	return slices.ContainsFunc(n.Groups(l, gpus.Count()), func(group Mask) bool { return group.Has(gpus) })
}

// Closest returns the k GPUs of a set that have the best locality, or 0 if the set has fewer than k.
func (n *Node) Closest(among Mask, k int) Mask {
	for l := range SameNode + 1 {
		for _, group := range n.Groups(l, k) {
			if (group & among).Count() >= k {
				return (group & among).Lowest(k)
			}
		}
	}
	return 0
}

package place

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// OfferHome offers a start on the nodes that have the gang's checkpoint. Call it before any other offer, so that it wins a tie.
func (c *Chooser) OfferHome() {
	pending := c.Gang
	// During an upload, the gang's sizes already allow no other nodes.
	if len(pending.Home) == 0 || pending.Upload != contract.UploadDone {
		return
	}
	for _, size := range c.Sizes {
		placed := c.fitOn(pending.HomeNodes(), size, pending.TimingAtHome(c.Engine.Now))
		if placed == nil {
			continue
		}
		holds := c.Engine.Calendar.HoldsOf(placed.Members)
		// If the gang would have to load its model there, the rules for warm lanes decide instead.
		if !pending.Shape.LoadMatters || pending.LaneSetup(holds, c.Engine.Now) == 0 {
			c.Offer(&Option{Action: StartNow, Target: placed, Holds: holds})
		}
	}
}

// nearHome replaces nodes of a placement with free nodes that have the gang's checkpoint, so that fewer members
// download it. It replaces a node only with one on the same leaf switch.
func (c *Chooser) nearHome(placed *placement.Result) *placement.Result {
	e := c.Engine
	pending := c.Gang
	home := pending.HomeNodes()
	if len(home) != len(placed.Members) || pending.Shape.LoadMatters {
		return placed
	}
	inPlacement := make(map[string]bool, len(home))
	nodes := make([]string, len(home))
	for i, m := range e.InHomeOrder(pending, placed.Members) {
		nodes[i] = m.Node
		inPlacement[m.Node] = true
	}
	replaced := false
	for i, id := range home {
		n := e.Cluster.Node(id)
		if n != nil && !inPlacement[id] && n.Free().Count() >= placed.Size.PerNode && placement.SameLeaf(n, e.Cluster.Node(nodes[i])) {
			nodes[i] = id
			replaced = true
		}
	}
	if !replaced {
		return placed
	}
	if other := c.fitOn(nodes, placed.Size, c.Timing); other != nil && other.GPU == placed.GPU {
		return other
	}
	return placed
}

// fitOn is fit on exactly these nodes.
func (c *Chooser) fitOn(nodes []string, size placement.Size, t placement.Timing) *placement.Result {
	lacksGPUs := func(id string) bool {
		n := c.Engine.Cluster.Node(id)
		return n == nil || n.Free().Count() < size.PerNode
	}
	if len(nodes) != size.Members || slices.ContainsFunc(nodes, lacksGPUs) {
		return nil
	}
	restricted := size
	restricted.Home = slices.Sorted(slices.Values(nodes))
	placed, _ := c.fitWith(t, restricted)
	if placed != nil {
		placed.Size.Home = size.Home
	}
	return placed
}

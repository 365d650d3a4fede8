package place

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// OfferHome offers a start on the nodes that have the gang's checkpoint. Call it before any other offer, so that it wins a tie.
func (c *Chooser) OfferHome() {
	w := c.Gang
	if len(w.Home) == 0 || w.Upload != contract.UploadDone { // During an upload, the gang's sizes already allow no other nodes.
		return
	}
	for _, z := range c.Sizes {
		f := c.fitOn(w.HomeNodes(), z, w.TimingAtHome(c.Engine.Now))
		if f == nil {
			continue
		}
		holds := c.Engine.Calendar.HoldsOf(f.Members)
		if !w.Shape.LoadMatters || w.LaneSetup(holds, c.Engine.Now) == 0 { // If the gang would have to load its model there, the rules for warm lanes decide instead.
			c.Offer(&Option{Action: StartNow, Target: f, Holds: holds})
		}
	}
}

// nearHome replaces nodes of a placement with free nodes that have the gang's checkpoint, so that fewer members
// download it. It replaces a node only with one on the same leaf switch.
func (c *Chooser) nearHome(f *placement.Result) *placement.Result {
	e := c.Engine
	w := c.Gang
	home := w.HomeNodes()
	if len(home) != len(f.Members) || w.Shape.LoadMatters {
		return f
	}
	placed := make(map[string]bool, len(home))
	nodes := make([]string, len(home))
	for i, m := range e.InHomeOrder(w, f.Members) {
		nodes[i] = m.Node
		placed[m.Node] = true
	}
	replaced := false
	for i, id := range home {
		n := e.Cluster.Node(id)
		if n != nil && !placed[id] && n.Free().Count() >= f.Size.PerNode && placement.SameLeaf(n, e.Cluster.Node(nodes[i])) {
			nodes[i] = id
			replaced = true
		}
	}
	if !replaced {
		return f
	}
	if other := c.fitOn(nodes, f.Size, c.Timing); other != nil && other.GPU == f.GPU {
		return other
	}
	return f
}

// fitOn is fit on exactly these nodes.
func (c *Chooser) fitOn(nodes []string, z placement.Size, t placement.Timing) *placement.Result {
	lacksGPUs := func(id string) bool {
		n := c.Engine.Cluster.Node(id)
		return n == nil || n.Free().Count() < z.PerNode
	}
	if len(nodes) != z.Members || slices.ContainsFunc(nodes, lacksGPUs) {
		return nil
	}
	on := z
	on.Home = slices.Sorted(slices.Values(nodes))
	f, _ := c.fitWith(t, on)
	if f != nil {
		f.Size.Home = z.Home
	}
	return f
}

package coordinator

// SilenceExpected reports whether scale-in and spot notices explain why no node sends heartbeats.
func (v View) SilenceExpected() bool { return v.core.pools.allLeaving() }

func (a *autoscaler) allLeaving() bool {
	if !a.Enabled() || !a.nodes.Listed() {
		return false
	}
	draining := make(map[string]bool)
	for _, d := range a.Current().Drains {
		draining[d.Node] = true
	}
	for _, id := range a.nodes.IDs() {
		o := a.nodes.Observe(id)
		if !o.Heard || o.Down || o.Removed {
			continue
		}
		n := a.env.engine.Cluster().Node(id)
		empty := n == nil || n.Used() == 0
		// The Autoscaler drains a node, which makes it ineligible, before it deletes it.
		if leaving := o.Noticed || empty && (draining[id] || !o.Eligible); !leaving || a.poolOf(id) == nil {
			return false
		}
	}
	return true
}

package coordinator

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/history"
)

// Setup returns the nodes, the policy and the learned times. The result is safe to use outside the leader's loop.
func (v View) Setup() history.Setup {
	c := v.core
	s := history.Setup{Now: v.Now(), Rules: c.engine.Rules(), Capacity: c.cfg.Capacity, LaneIdle: c.cfg.LaneIdle}
	s.Loads, s.Wakes = c.estimator.LearnedTimes()
	s.Templates = c.templateNodes.TemplateRequirements()
	for _, n := range c.engine.Cluster().Snapshot().Nodes {
		if len(n.Spec.GPUs) == 0 {
			continue
		}
		node := history.Node{Spec: n.Spec, Properties: c.templateNodes.Node(n.Spec.ID)}
		if pool := c.pools.PoolOf(node.ID); pool != nil {
			node.Pool = pool.Name
		}
		s.Nodes = append(s.Nodes, node)
		for _, lane := range n.Ran {
			if lane.RAM != nil {
				s.ParkedModels = max(s.ParkedModels, lane.RAM.Slots)
			}
		}
	}
	if s.ParkedModels == 0 { // no lane is open to say how many it parks, so assume all that have been parked
		s.ParkedModels = min(len(s.Wakes), gang.MaxParkedModels)
	}
	return s
}

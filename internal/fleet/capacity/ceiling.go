package capacity

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Ceiling is the largest possible cluster: the fixed nodes, and every pool at its maximum.
// It decides which gangs can be accepted.
type Ceiling struct {
	engine *scheduler.Engine
	// oneDatacenter is set if a pool's datacenter is unknown. The Ceiling then treats all nodes as if they were in
	// one datacenter.
	oneDatacenter bool
}

// NewCeiling returns a Ceiling without fixed nodes.
func NewCeiling(rules scheduler.Config, pools []Pool) (*Ceiling, error) {
	c := &Ceiling{engine: scheduler.New(rules)}
	c.oneDatacenter = hasDatacenters(rules.Levels) && slices.ContainsFunc(pools, func(p Pool) bool { return p.Datacenter == "" })
	for _, p := range pools {
		for i := range p.Max {
			spec := p.NodeSpec(rules.Levels, i)
			spec.ID = "pool " + spec.ID // The prefix keeps the ID distinct from those of the fixed nodes.
			if err := c.SetNode(spec); err != nil {
				return nil, err
			}
		}
	}
	return c, nil
}

// SetNode adds or updates a node that belongs to no pool.
func (c *Ceiling) SetNode(spec cluster.Spec) error {
	if c.oneDatacenter {
		spec.Domains = append([]string{""}, spec.Domains[1:]...)
	}
	return c.engine.Ingest(scheduler.NodeSet{Node: spec}, time.Time{})
}

// RemoveNode removes a fixed node, if it is present.
func (c *Ceiling) RemoveNode(id string) error {
	if c.engine.Cluster().Node(id) == nil {
		return nil
	}
	return c.engine.Ingest(scheduler.NodeGone{ID: id}, time.Time{})
}

// Check is like scheduler.Engine.Check, for the largest possible cluster.
func (c *Ceiling) Check(spec gang.Spec) (perNode int, err error) {
	perNode, err = c.engine.Check(spec)
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok && refused.Code == gang.Unschedulable {
		refused.Reason += " (counting every pool at its maximum)"
	}
	return perNode, err
}

package capacity

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Ceiling is the largest possible cluster: the fixed nodes, and every pool at its maximum.
// It decides which gangs can be accepted.
type Ceiling struct{ engine *scheduler.Engine }

// NewCeiling returns a Ceiling without fixed nodes.
func NewCeiling(rules scheduler.Config, pools []Pool) (*Ceiling, error) {
	c := &Ceiling{scheduler.New(rules)}
	for _, p := range pools {
		for i := range p.Max {
			spec := p.NodeSpec(rules.Levels, i)
			spec.ID = "pool " + spec.ID // distinct from every fixed node
			if err := c.SetNode(spec); err != nil {
				return nil, err
			}
		}
	}
	return c, nil
}

// SetNode adds or updates a node that belongs to no pool.
func (c *Ceiling) SetNode(spec cluster.Spec) error {
	return c.engine.Take(scheduler.NodeSet{Node: spec}, time.Time{})
}

// RemoveNode removes a fixed node, if it is present.
func (c *Ceiling) RemoveNode(id string) error {
	if c.engine.Cluster().Node(id) == nil {
		return nil
	}
	return c.engine.Take(scheduler.NodeGone{ID: id}, time.Time{})
}

// Check is scheduler.Engine.Check for this cluster.
func (c *Ceiling) Check(spec gang.Spec) (perNode int, err error) {
	perNode, err = c.engine.Check(spec)
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok && refused.Code == gang.Unschedulable {
		refused.Reason += " (counting every pool at its maximum)"
	}
	return perNode, err
}

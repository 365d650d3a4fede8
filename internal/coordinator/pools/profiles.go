package pools

import (
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// profileLifetime is how long an empty pool's last nodes are used to predict its next ones. The pool's machine image
// may change.
const profileLifetime = time.Hour

// Profiles predicts whether a pool's next nodes will meet a template's requirements.
type Profiles map[string]profile

type profile struct {
	nodes []*feasibility.Node
	seen  time.Time
}

// Observe records the ready nodes of a pool.
func (p Profiles) Observe(now time.Time, pool string, ready []*feasibility.Node) {
	if len(ready) > 0 {
		p[pool] = profile{ready, now}
	} else if now.Sub(p[pool].seen) > profileLifetime {
		delete(p, pool)
	}
}

// Allows reports whether any recent node of the pool meets the requirements. If there was
// none, only constraints on the node class can be evaluated.
func (p Profiles) Allows(pool *capacity.Pool, r feasibility.Requirements) bool {
	if slices.ContainsFunc(r.Constraints, feasibility.Constraint.NamesNodes) {
		return false
	}
	r.Drivers = nil // ignore drivers, whose health changes while a node starts and stops
	nodes := p[pool.Name].nodes
	if len(nodes) == 0 {
		nodes = []*feasibility.Node{{Class: pool.NodeClass}}
		r = feasibility.Requirements{Constraints: slices.DeleteFunc(slices.Clone(r.Constraints), func(c feasibility.Constraint) bool {
			return c.Attribute != "${node.class}" || strings.HasPrefix(c.Value, "${")
		})}
	}
	checker := r.Compile()
	return slices.ContainsFunc(nodes, func(n *feasibility.Node) bool { return checker.Unmet(n) == "" })
}

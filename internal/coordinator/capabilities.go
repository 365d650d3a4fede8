package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// lacks returns the capabilities that the gang requires and the lane's keeper does not have.
func (l *lane) lacks(g *entry) gang.Capabilities {
	required := g.spec.RequiredCapabilities()
	if g.resumed != nil && g.resumed.FileLists {
		required = append(required, gang.CapabilityFileCheckpoints)
	}
	if g.resumed != nil && g.resumed.Trees {
		required = append(required, gang.CapabilityCheckpointTrees)
	}
	return l.capabilities.Missing(required)
}

// allKeepers reports whether all members' keepers have a capability.
func (g *entry) allKeepers(c gang.Capability) bool {
	return !slices.ContainsFunc(g.lanes, func(l *lane) bool { return !l.capabilities.Has(c) })
}

// anyKeeper reports whether some member's keeper has a capability.
func (g *entry) anyKeeper(c gang.Capability) bool {
	return slices.ContainsFunc(g.lanes, func(l *lane) bool { return l.capabilities.Has(c) })
}

// outdatedKeeper requeues a gang away from a node whose keeper would run it incorrectly. This is not a
// failure of the gang, which waits with growing pauses for an upgraded node.
func (c *Core) outdatedKeeper(g *entry, l *lane) {
	l.doom()
	c.fail(g, failure.NodeUnfit, fmt.Sprintf("node %s does not support %v: upgrade its gangd-driver", c.nodes.Name(l.rec.Node), l.lacks(g)), l)
}

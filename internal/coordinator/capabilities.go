package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// lacks returns the capabilities that the gang requires and the lane's keeper does not have.
func (l *lane) lacks(g *entry) gang.Capabilities {
	required := g.spec.RequiredCapabilities()
	if g.resumed != nil && g.resumed.FileLists {
		required = append(required, gang.CapabilityFileCheckpoints)
	}
	return l.capabilities.Missing(required)
}

// outdatedKeeper requeues a gang away from a node whose keeper would run it incorrectly. This is not a
// failure of the gang, which waits with growing pauses for an upgraded node.
func (c *Core) outdatedKeeper(g *entry, l *lane) {
	l.doom()
	c.fail(g, failure.NodeUnfit, fmt.Sprintf("node %s does not support %v: upgrade its gangd-driver", c.nodes.Name(l.rec.Node), l.lacks(g)), l)
}

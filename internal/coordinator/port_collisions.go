package coordinator

import (
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/failure"
)

// maxPortCollisions is how many consecutive attempts may find a fixed port taken. Each may
// preempt other gangs, and the scheduler cannot tell whether the port will ever be free.
const maxPortCollisions = 5

// takenPort returns the name of the gang's fixed port for which Nomad has blocked the lane, or "".
func (c *Core) takenPort(l *lane) string {
	g := c.gangs.ofRun(l.laneRun())
	if g == nil || g.spec.Overrides == nil {
		return ""
	}
	ports := g.spec.Overrides.Ports
	for _, name := range sortedIDs(ports) {
		if strings.Contains(l.blockedWhy, fmt.Sprintf("port collision gangd_%s=%d)", name, ports[name])) {
			return name
		}
	}
	return ""
}

// portFailure classifies an attempt that found the named port taken.
func (c *Core) portFailure(g *entry, l *lane, name string) (failure.Kind, string) {
	why := fmt.Sprintf("port %d (%s) is taken on %s", g.spec.Overrides.Ports[name], name, c.nodes.Name(l.rec.Node))
	if failure.PortTaken.Streak(g.rec.Attempts)+1 < maxPortCollisions {
		return failure.PortTaken, why
	}
	return failure.Fatal, fmt.Sprintf("%s, and %d attempts in a row found a port taken: choose another port, or 0 for a free one", why, maxPortCollisions)
}

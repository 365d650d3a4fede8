package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Census is what the leader has, for who compares it with what there is.
type Census struct {
	Lanes []gang.Lane
	Gangs map[gang.ID]bool
	// Templates are those of gangs that wait.
	Templates map[string]bool
	// Results are those of the gangs that ended last, at most censusResults.
	Results map[gang.ID]gang.Artifact

	Conditions []gang.Condition

	Installation gang.Installation
	// Orphans are its live lanes that have no record. Withheld nodes run those, or foreign ones.
	Orphans  map[gang.LaneID]Run
	Withheld []string
}

const censusResults = 5

func (v View) Census() Census {
	out := Census{Gangs: make(map[gang.ID]bool, len(v.core.gangs.all())), Templates: make(map[string]bool), Results: v.core.retention.latestResults(censusResults)}
	out.Lanes = v.LaneRecords()
	for _, g := range v.core.gangs.all() {
		out.Gangs[g.rec.ID] = true
		if g.rec.State == gang.Queued {
			out.Templates[g.rec.Template] = true
		}
	}
	out.Conditions = v.Conditions()
	out.Installation, out.Orphans, out.Withheld = v.core.strays.installation, v.core.strays.orphanRuns(), sortedIDs(v.core.strays.onNode)
	return out
}

// reconnectWithin bounds how long a healthy node takes to find a new leader. The link may
// spend 4 s on another agent, and then back off for 2 s.
const reconnectWithin = 10 * time.Second

// Reconnecting reports whether nodes or keepers may still be on their way to this leader.
// Until then, their absence is no sign of a fault.
func (v View) Reconnecting() bool {
	c := v.core
	unknown := func(n *cluster.Node) bool { return n.State == cluster.NodeUnknown }
	return c.now.Sub(c.restoredAt) < reconnectWithin &&
		(!c.nodes.Listed() || !c.strays.listed || c.strays.unheard() != "" || slices.ContainsFunc(c.engine.Cluster().Nodes(), unknown))
}

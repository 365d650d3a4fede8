package nomad

import (
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// purgeTimeout is how long the Nomad Autoscaler may take from a node's drain to its purge.
const purgeTimeout = 20 * time.Minute

// scaleIns infers which purges follow the removal of a machine, because Nomad does not record who purges a node.
// The Autoscaler drains a node, removes its machine, and purges it. If the cloud refuses, it makes the node eligible or drains it again.
type scaleIns struct{ byNode map[string]scaleIn }

type scaleIn struct {
	// drain is kept because a client that drains itself at shutdown replaces its LastDrain.
	drain   *api.DrainMetadata
	retried bool
}

func (s *scaleIns) observe(n *nodeWire) {
	switch d := n.LastDrain; {
	case n.SchedulingEligibility == api.NodeSchedulingEligible:
		delete(s.byNode, n.ID)
	case d != nil && d.Meta[taskconfig.DrainedBy] == taskconfig.ByAutoscaler:
		if s.byNode == nil {
			s.byNode = make(map[string]scaleIn)
		}
		old, known := s.byNode[n.ID]
		s.byNode[n.ID] = scaleIn{drain: d, retried: known && (old.retried || !old.drain.StartedAt.Equal(d.StartedAt))}
	}
}

// purge forgets a node, and reports whether the Autoscaler has removed its machine.
func (s *scaleIns) purge(n *nodeWire) bool {
	s.observe(n)
	in, known := s.byNode[n.ID]
	delete(s.byNode, n.ID)
	return known && !in.retried && in.drain.Status == api.DrainStatusComplete && time.Since(in.drain.UpdatedAt) < purgeTimeout
}

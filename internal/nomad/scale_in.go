package nomad

import (
	"maps"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// purgeTimeout is how long the Nomad Autoscaler may take from a node's drain to its purge.
const purgeTimeout = 20 * time.Minute

// scaleIns infers which purges follow the removal of a machine, because Nomad does not record who purges a node. Its keys are node IDs.
// The Autoscaler drains a node, removes its machine, and purges it. If the cloud refuses, it makes the node eligible or drains it again.
type scaleIns map[string]scaleIn

type scaleIn struct {
	// node is as of the Autoscaler's drain. A client that drains itself at shutdown replaces its LastDrain.
	node *nodeWire
	// void is true after a second drain, and after the purge, which may be seen twice.
	void bool
}

func (s scaleIns) observe(n *nodeWire) {
	old, known := s[n.ID]
	switch d := n.LastDrain; {
	case d == nil || n.SchedulingEligibility == api.NodeSchedulingEligible:
		delete(s, n.ID)
	case known && old.node.LastDrain.StartedAt.Equal(d.StartedAt):
		s[n.ID] = scaleIn{node: n, void: old.void}
	case d.Meta[taskconfig.DrainedBy] == taskconfig.ByAutoscaler:
		s[n.ID] = scaleIn{node: n, void: known}
	}
}

// purge returns a purged node if the Autoscaler has removed its machine, and otherwise nil.
func (s scaleIns) purge(id string) *Node {
	maps.DeleteFunc(s, func(_ string, in scaleIn) bool { return time.Since(in.node.LastDrain.UpdatedAt) > purgeTimeout })
	in, known := s[id]
	if !known || in.void || in.node.LastDrain.Status != api.DrainStatusComplete {
		return nil
	}
	s[id] = scaleIn{node: in.node, void: true}
	return new(in.node.node())
}

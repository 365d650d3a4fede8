package capacity

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Input holds the observations for one planning round.
type Input struct {
	Now    time.Time
	Demand scheduler.Demand
	// Nodes lists every registered node of every pool, except those that are down. A
	// node that is missing counts as gone. Other nodes of the cluster are fixed capacity.
	Nodes []Node
	// Deadline returns when a gang must be finished, or the zero time. It may be nil.
	Deadline func(gang.ID) time.Time
	// Allows reports whether a gang may run on a pool's nodes. Nil allows all.
	Allows func(spec *gang.Spec, pool string) bool
	// AllowsNode is like Allows, for a registered node, whether or not it is in a pool. Nil allows all.
	AllowsNode func(spec *gang.Spec, node *cluster.Node) bool
}

// Node is an observed node of a pool.
type Node struct {
	ID, Pool string
	// Phase is the node's condition. A drain that the planner itself has ordered does not change it.
	Phase Phase
	// Grace extends the boot timeout of a node that has booted but is still being tested.
	Grace time.Duration
	// Occupied is true while the node has a lane, even an idle one, or another job's allocation.
	Occupied bool
	// Uploading is true while the node may have partial output left to upload.
	Uploading bool
	// Ineligible is true if Nomad places nothing on the node, for example once the autoscaler has chosen it for removal.
	Ineligible bool
	// Foreign is true if the node runs another job that is not a system job. Such a node is not drained.
	Foreign bool
	// Reserved is true if a window reserves the node for some tenants, now or later. Such a node is never surplus.
	Reserved bool
	// CachedBytes is the size of the weights on the node's disk.
	CachedBytes int64
}

// Phase is the condition of a node.
type Phase int

const (
	// Ready nodes have reported their GPUs and can run gangs.
	Ready Phase = iota
	// NotReady nodes are still starting, or are unresponsive, ineligible or in maintenance.
	NotReady
	// Leaving nodes are being drained by Nomad.
	Leaving
	// Reclaimed nodes have received a spot notice.
	Reclaimed
)

package capacity

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// State is the durable state that must survive a failover, so that nothing is ordered twice.
type State struct {
	Pools map[string]PoolState `json:"pools,omitempty"`
}

// PoolState records every machine that a pool has or may still get.
type PoolState struct {
	// Members are the pool's registered nodes, keyed by node ID.
	Members map[string]Member `json:"members,omitempty"`
	// Forecasting is true while nodes are kept for expected arrivals.
	Forecasting bool `json:"forecasting,omitempty"`
	// Orders are the machines that have not registered yet.
	Orders []Order `json:"orders,omitempty"`
	// Boots are the newest measured boot times.
	Boots []time.Duration `json:"boots_ns,omitempty"`
	// Failures counts the failed deliveries since a node last became ready.
	Failures int       `json:"failures,omitempty"`
	RetryAt  time.Time `json:"retry_at,omitzero"`
	// Reclaims measures recent spot reclaims. Each adds the fraction of the pool that it took, and the sum decays
	// over time. The value is as of ReclaimedAt.
	Reclaims    float64   `json:"reclaims,omitempty"`
	ReclaimedAt time.Time `json:"reclaimed_at,omitzero"`
	// Delivered is the hardware that the pool's nodes really have. Configured is the configured hardware at that
	// time. If the configuration changes, Delivered is reset.
	Delivered   Shape     `json:"delivered,omitzero"`
	Configured  Shape     `json:"configured,omitzero"`
	DeliveredAt time.Time `json:"delivered_at,omitzero"`
}

// Shape is the hardware of a node.
type Shape struct {
	GPUs         int               `json:"gpus"`
	GPU          string            `json:"gpu"`
	GPUMemoryMiB int               `json:"gpu_memory_mib"`
	Allocatable  cluster.Resources `json:"room,omitzero"`
	CoreMHz      int               `json:"core_mhz,omitempty"`
}

// Member is a registered node of a pool. It is unrelated to the members of a gang.
type Member struct {
	Stage Stage `json:"stage,omitempty"`
	// Since is when the node entered its stage. For a node in service, it is when a fault started, or zero.
	Since time.Time `json:"since,omitzero"`
	// Ordered is when a starting node was ordered, if that is known.
	Ordered time.Time `json:"ordered,omitzero"`
}

// Stage is the lifecycle stage of a pool's node.
type Stage string

const (
	starting  Stage = "starting"
	serving   Stage = ""
	draining  Stage = "draining"
	evicting  Stage = "evicting"
	released  Stage = "released" // empty, and no longer in the wanted count
	reclaimed Stage = "reclaimed"
	replaced  Stage = "replaced" // still registered, but its successor has joined
)

// Order is one machine that has not registered.
type Order struct {
	Status OrderStatus `json:"status,omitempty"`
	At     time.Time   `json:"at"`
}

// OrderStatus determines whether the planner relies on an order. All orders count toward the limits.
type OrderStatus string

const (
	placed    OrderStatus = ""
	replacing OrderStatus = "replacing" // the provider replaces a lost node by itself
	overdue   OrderStatus = "overdue"
	renewed   OrderStatus = "renewed"   // the order was overdue, but the pool delivers nodes again
	abandoned OrderStatus = "abandoned" // overdue, and no longer in the wanted count
)

func (s PoolState) clone() PoolState {
	s.Members = maps.Clone(s.Members)
	s.Orders = slices.Clone(s.Orders)
	s.Boots = slices.Clone(s.Boots)
	return s
}

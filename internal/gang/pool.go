package gang

import "time"

// CodeProvisioning means that the gang waits for nodes that a capacity pool has yet to deliver.
const CodeProvisioning Code = "provisioning"

// Pools is the state of autoscaling.
type Pools struct {
	// Pools are sorted by name.
	Pools         []PoolStatus
	MaxHourlyCost float64
}

// PoolStatus is the configuration and the latest plan of a capacity pool.
type PoolStatus struct {
	Name, NodeClass, GPU  string
	GPUsPerNode, Min, Max int
	Spot                  bool

	Ready, Pending, Draining, Unavailable int
	// Overdue is a part of Pending.
	Overdue int
	Wanted  int
	Reason  string
	// HourlyPrice is per node. HourlyCost includes outstanding orders.
	HourlyPrice, HourlyCost float64
	Boot                    time.Duration
}
